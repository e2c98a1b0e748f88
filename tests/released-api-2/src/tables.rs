//! A bucket behind the traits of the crate `object_store`, as table formats use it.

use std::sync::Arc;

use cadole::store::BucketStore;
use futures_util::TryStreamExt;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutOptions,
};

use crate::Outcome;

pub async fn run(own: Arc<BucketStore>) -> Outcome {
    let store: Arc<dyn ObjectStore> = own.clone();
    commits(&store).await?;

    let (data, moved) = (Path::from("table/0.parquet"), Path::from("table/1.parquet"));
    let mut upload = store.put_multipart(&data).await?;
    upload.put_part(vec![1; 100_000].into()).await?;
    upload.put_part(vec![2; 100_000].into()).await?;
    upload.complete().await?;
    store.rename(&data, &moved).await?;
    assert_eq!(store.get_range(&moved, 99_999..100_001).await?, [1, 2][..]);
    assert!(matches!(store.head(&data).await, Err(Error::NotFound { .. })));
    let id = own.create_multipart(&data).await?;
    let part = own.put_part(&data, &id, 0, "rows".into()).await?;
    own.complete_multipart(&data, &id, vec![part]).await?;
    assert!(matches!(store.copy_if_not_exists(&moved, &data).await, Err(Error::AlreadyExists { .. })));

    let table = Path::from("table");
    let sizes: Vec<u64> = store.list(Some(&table)).map_ok(|meta| meta.size).try_collect().await?;
    assert_eq!(sizes, [4, 200_000, 6]);
    assert_eq!(store.list_with_delimiter(Some(&table)).await?.common_prefixes, [Path::from("table/log")]);
    let options = PaginatedListOptions { max_keys: Some(2), ..Default::default() };
    let page = own.list_paginated(Some("table/"), options).await?;
    assert!(page.result.objects.len() == 2 && page.page_token.is_some());
    Ok(())
}

/// Of two writers that have seen one version, one succeeds.
async fn commits(store: &dyn ObjectStore) -> Outcome {
    let head = Path::from("table/log/head");
    let first = store.put_opts(&head, "first".into(), PutMode::Create.into()).await?;
    let again = store.put_opts(&head, "first".into(), PutMode::Create.into()).await;
    assert!(matches!(again, Err(Error::AlreadyExists { .. })), "{again:?}");

    let attributes = Attributes::from_iter([(Attribute::CacheControl, "no-store")]);
    let update = PutOptions { mode: PutMode::Update(first.clone().into()), attributes, ..Default::default() };
    let second = store.put_opts(&head, "second".into(), update.clone()).await?;
    let late = store.put_opts(&head, "late".into(), update.clone()).await;
    assert!(matches!(late, Err(Error::Precondition { .. })), "{late:?}");

    let stale = store.get_opts(&head, GetOptions { if_match: first.e_tag, ..Default::default() }).await;
    assert!(matches!(stale, Err(Error::Precondition { .. })), "{stale:?}");
    let found = store.get_opts(&head, GetOptions { if_match: second.e_tag, ..Default::default() }).await?;
    assert_eq!(found.attributes, update.attributes);
    assert_eq!(found.bytes().await?, "second");
    Ok(())
}
