//! An axum service that streams uploads into a bucket, and ranges out of it. No object is held in memory.
//!
//! ```text
//! curl -T film.mp4 http://127.0.0.1:3000/films/a.mp4
//! curl -r 1000-1999 http://127.0.0.1:3000/films/a.mp4
//! ```

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, RANGE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use cadole::{Bucket, Cluster, Error, Get, GetError, Remedy};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let bucket = Cluster::from_env().await?.ensure_bucket("examples").await?;
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:3000".into());
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    let routes = Router::new().route("/{*key}", get(download).put(upload)).with_state(bucket);
    Ok(axum::serve(listener, routes).await?)
}

/// If the client goes away, the body fails, and the key stays unchanged.
async fn upload(State(bucket): State<Bucket>, Path(key): Path<String>, body: Body) -> Result<String, Failed> {
    let receipt = bucket.put(key, cadole::Body::stream(body.into_data_stream())).await?;
    Ok(format!("{receipt}\n"))
}

async fn download(
    State(bucket): State<Bucket>,
    Path(key): Path<String>,
    request: HeaderMap,
) -> Result<Response, Failed> {
    let ranged = request.get(RANGE).and_then(|range| with_range(bucket.get(&key), range.to_str().ok()?));
    let is_partial = ranged.is_some();
    let object = ranged.unwrap_or_else(|| bucket.get(&key)).await?;
    let range = object.range();
    let size = object.info().size;
    let headers = [
        (ACCEPT_RANGES, "bytes".to_owned()),
        // A browser must not run the files of other users as pages of this service.
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_LENGTH, (range.end - range.start).to_string()),
        (ETAG, format!("\"{}\"", object.info().version)),
    ];
    Ok(match (is_partial, range.is_empty()) {
        (false, _) => (headers, Body::from_stream(object)).into_response(),
        (true, true) => StatusCode::RANGE_NOT_SATISFIABLE.into_response(),
        (true, false) => {
            let part = [(CONTENT_RANGE, format!("bytes {}-{}/{size}", range.start, range.end - 1))];
            (StatusCode::PARTIAL_CONTENT, headers, part, Body::from_stream(object)).into_response()
        }
    })
}

/// Applies a header such as `bytes=0-99`, `bytes=100-` or `bytes=-100`. HTTP lets a server ignore any other form.
fn with_range(get: Get, header: &str) -> Option<Get> {
    Some(match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => get.suffix(length.parse().ok()?),
        (first, "") => get.range(first.parse::<u64>().ok()?..),
        (first, last) => get.range(first.parse::<u64>().ok()?..=last.parse().ok()?),
    })
}

struct Failed(Error);

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Failed {
    fn into_response(self) -> Response {
        let status = match (&self.0, self.0.remedy()) {
            (error, _) if error.is_not_found() => StatusCode::NOT_FOUND,
            (Error::Get(GetError::BadRange { .. }), _) => StatusCode::RANGE_NOT_SATISFIABLE,
            (_, Remedy::Retry) => StatusCode::SERVICE_UNAVAILABLE,
            (_, Remedy::FixRequest) => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, format!("{}\n", self.0)).into_response()
    }
}
