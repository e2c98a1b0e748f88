//! Multipart uploads, whose parts may be sent again.
//!
//! Two different texts under one key, salt and offset would reveal their difference. So each encrypted part is a stream with a random
//! salt, as in the uploads of S3 clients. In place of an MD5, it has a [tag](Span::tag) with the checksum of its plain bytes.

use std::future::ready;

use bytes::Bytes;
use client::{CreatedVersion, Precondition, PutError, PutOptions, Receipt, Source, Span, commit_error};
use env::{Env, Rng};
use keys::cipher::{Cipher, Encrypted};
use proto::limits::PARTS_MAX;
use proto::prost::Message;
use proto::wire::{self, Encryption, NamedPart, PartSizes, S3Facts};
use proto::{CommandId, ErrorCode, InvalidInput, ObjectKey};

use crate::error::Error;
use crate::put::{Sums, with_checksum};
use crate::service::{Bucket, Stakes};

/// How often a completion begins while other processes send its parts again.
const ATTEMPTS_MAX: u32 = 5;

/// An open upload that is encrypted.
pub(crate) struct Sealed {
    pub(crate) key: ObjectKey,
    pub(crate) id: CommandId,
    pub(crate) cipher: Cipher,
    pub(crate) encryption: Encryption,
}

/// A stored part whose MAC is right.
pub(crate) struct SealedPart {
    pub(crate) number: u32,
    pub(crate) tag: Bytes,
    pub(crate) plain: Span,
    salts: Vec<u64>,
    stored_bytes: u64,
}

impl Sealed {
    pub(crate) fn check(&self, part: wire::Part) -> Result<SealedPart, InvalidInput> {
        let facts = part.s3.unwrap_or_default();
        let bytes = self.cipher.plain_offset(part.size);
        let is_authentic =
            self.cipher.parts_key().is_some_and(|key| key.check_part(part.number, bytes, &facts).is_ok());
        let Some(crc32c) = Span::checksum_in(&facts.md5).filter(|_| is_authentic) else {
            return Err(InvalidInput::new(format!(
                "part {} of upload {} is not authentic: abort the upload",
                part.number, self.id
            )));
        };
        let salts = facts.encryption.unwrap_or_default().salts;
        Ok(SealedPart {
            number: part.number,
            tag: facts.md5,
            plain: Span { bytes, crc32c },
            salts,
            stored_bytes: part.size,
        })
    }

    /// The S3 metadata of the object that these parts make.
    fn join(&self, parts: &[SealedPart]) -> S3Facts {
        let plain = parts.iter().fold(Span::default(), |all, part| all.followed_by(part.plain));
        let count = |parts: &[SealedPart]| u32::try_from(parts.len()).unwrap_or(u32::MAX);
        let alike = parts.chunk_by(|one, other| one.stored_bytes == other.stored_bytes);
        let part_sizes =
            alike.map(|alike| PartSizes { parts: count(alike), size: alike[0].stored_bytes }).collect();
        let salts = parts.iter().flat_map(|part| part.salts.iter().copied()).collect();
        let encryption = Some(Encryption { salts, ..self.encryption.clone() });
        let mut facts = with_checksum(
            S3Facts { parts: count(parts), part_sizes, encryption, ..Default::default() },
            plain,
        );
        if let Some(key) = self.cipher.parts_key() {
            key.sign_list(&mut facts);
        }
        facts
    }
}

impl<E: Env> Bucket<E> {
    /// Begins a multipart upload. `create` has the metadata of the object.
    ///
    /// # Errors
    ///
    /// [`Error::Service`], [`Error::NoKey`].
    pub async fn create_multipart(
        &self,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<CommandId, Error> {
        if self.encrypts(Stakes::High, self.timeout(None)).await? {
            return Ok(self.create_sealed(key, create).await?.id);
        }
        match self.client.create_upload(key, create).await {
            Ok(id) => Ok(id),
            Err(error) => Err(self.explain_refusal(error.into()).await),
        }
    }

    /// Puts a part of [`create_multipart`](Self::create_multipart). Parts are numbered from 1.
    ///
    /// # Errors
    ///
    /// [`Error::Put`], [`Error::NoKey`].
    pub async fn put_part<S: Source>(
        &self,
        key: &ObjectKey,
        (id, number): (CommandId, u32),
        source: S,
        size: Option<u64>,
    ) -> Result<(), Error> {
        // The listing behind the last possible part has only the metadata of the upload.
        let created = self.client.parts(key, id, PARTS_MAX, 1).await.map_err(PutError::Service)?.s3;
        if let Some(upload) = self.open_sealed(key, id, created).await.map_err(Error::in_put)? {
            let options = PutOptions { size_hint: size, ..Default::default() };
            return self.put_sealed_part(&upload, (number, 0), source, options).await.map(drop);
        }
        self.check_plain_upload(id).await?;
        let client = self.client_for_put(size, 1).await?;
        let facts = ready(Ok(Some(S3Facts::default())));
        Ok(client.put_part(key, (id, number), source, size, Bytes::new(), facts).await.map(drop)?)
    }

    /// Assembles the object from the parts 1 to `count`. A repeat gets the answer of the first completion.
    ///
    /// # Errors
    ///
    /// [`Error::Put`], [`Error::NoKey`].
    pub async fn complete_multipart(
        &self,
        key: &ObjectKey,
        id: CommandId,
        count: u32,
    ) -> Result<CreatedVersion, Error> {
        let created = match self.client.parts(key, id, PARTS_MAX, 1).await {
            Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => None,
            listed => listed.map_err(PutError::Service)?.s3,
        };
        if let Some(upload) = self.open_sealed(key, id, created).await.map_err(Error::in_put)? {
            return Ok(self
                .complete_sealed(&upload, &vec![None; count as usize], Precondition::None)
                .await?);
        }
        let parts = (1..=count).map(|number| NamedPart { number, md5: Bytes::new() }).collect();
        Ok(self
            .client
            .complete_upload(key, id, parts, S3Facts::default(), Precondition::None)
            .await
            .map_err(commit_error)?)
    }

    /// Refuses further plain bytes for an upload that began before its bucket encrypted.
    pub(crate) async fn check_plain_upload(&self, id: CommandId) -> Result<(), PutError> {
        if !self.encrypts(Stakes::High, self.timeout(None)).await? {
            return Ok(());
        }
        let bucket = self.client.name();
        Err(InvalidInput::new(format!(
            "upload {id} is not encrypted, and bucket {bucket} encrypts now: abort it, and begin a new one"
        ))
        .into())
    }

    pub(crate) async fn create_sealed(
        &self,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<Sealed, Error> {
        let (cipher, encryption) = self.new_cipher(self.timeout(None)).await?;
        let facts = S3Facts { encryption: Some(encryption.clone()), ..create.s3.clone().unwrap_or_default() };
        let created = self.client.create_upload(key, wire::CreateUpload { s3: Some(facts), ..create }).await;
        let id = created.map_err(Error::from).inspect_err(|error| self.note_key_refusal(error))?;
        Ok(Sealed { key: key.clone(), id, cipher, encryption })
    }

    /// `None` if the upload with this S3 metadata is not encrypted.
    pub(crate) async fn open_sealed(
        &self,
        key: &ObjectKey,
        id: CommandId,
        created: Option<S3Facts>,
    ) -> Result<Option<Sealed>, Error> {
        let Some(encryption) = created.and_then(|facts| facts.encryption) else { return Ok(None) };
        let cipher = self.cipher_of(key, &encryption, self.timeout(None)).await?;
        Ok(Some(Sealed { key: key.clone(), id, cipher, encryption }))
    }

    /// Puts the part with this number, whose tag names this offset in the object. The receipt is that of its plain bytes.
    pub(crate) async fn put_sealed_part<S: Source>(
        &self,
        upload: &Sealed,
        (number, offset): (u32, u64),
        source: S,
        options: PutOptions,
    ) -> Result<Receipt, Error> {
        let client = self.client_for_put(options.size_hint, 1).await?;
        // The salt 0 is for whole objects, so that no part can pass for one.
        let salt = self.client.env().rng().u64().max(1);
        let encryption = Encryption { salts: vec![salt], ..upload.encryption.clone() };
        let hint = encryption.encode_to_vec().into();
        let sums = Sums::default();
        let (source, size_hint) =
            Encrypted::new(sums.over(source), Some(&upload.cipher), salt, options.size_hint);
        let facts = async {
            let plain = sums.span();
            let mut facts =
                S3Facts { md5: plain.tag(offset), encryption: Some(encryption), ..Default::default() };
            if let Some(key) = upload.cipher.parts_key() {
                key.sign_part(number, plain.bytes, &mut facts);
            }
            Ok(Some(facts))
        };
        let options = PutOptions { size_hint, ..options };
        let receipt = match Box::pin(client.put_part_with(
            &upload.key,
            (upload.id, number),
            source,
            options,
            hint,
            facts,
        ))
        .await
        {
            // A part is not visible. So the key is unchanged, whether this commit was applied or not.
            Err(PutError::Unknown(error)) => {
                return Err(PutError::Service(client::Error::Unavailable(error)).into());
            }
            put => put?,
        };
        let Span { bytes: size, crc32c } = sums.span();
        Ok(Receipt { size, crc32c, ..receipt })
    }

    /// The S3 metadata of an upload, and all its parts.
    pub(crate) async fn all_parts(
        &self,
        key: &ObjectKey,
        id: CommandId,
    ) -> Result<(Option<S3Facts>, Vec<wire::Part>), client::Error> {
        // Otherwise a part or a completion that got no answer could arrive after the listing.
        self.client.settle_key(key).await?;
        let mut parts: Vec<wire::Part> = Vec::new();
        loop {
            let after = parts.last().map_or(0, |part| part.number);
            let page = self.client.parts(key, id, after, 0).await?;
            parts.extend(page.parts);
            if !page.more {
                return Ok((page.s3, parts));
            }
        }
    }

    /// Assembles the object from the parts 1, 2 and so on, each of which has its tag if that is given.
    pub(crate) async fn complete_sealed(
        &self,
        upload: &Sealed,
        tags: &[Option<Bytes>],
        precondition: Precondition,
    ) -> Result<CreatedVersion, PutError> {
        let Sealed { key, id, .. } = upload;
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let stored = match self.all_parts(key, *id).await {
                Err(error) if error.code() == Some(ErrorCode::NoSuchUpload) => {
                    return self.first_completion(key, *id).await.map_err(commit_error);
                }
                listed => listed?.1,
            };
            let parts = named_parts(upload, stored, tags)?;
            let facts = upload.join(&parts);
            let named =
                parts.into_iter().map(|part| NamedPart { number: part.number, md5: part.tag }).collect();
            match self.client.complete_upload(key, *id, named, facts, precondition).await {
                // A part was sent again since the listing, and has another salt.
                Err(error)
                    if error.code() == Some(ErrorCode::InvalidRequest) && attempts.next().is_some() => {}
                made => return made.map_err(commit_error),
            }
        }
    }

    /// The cluster answers any completion of a completed upload as it has answered the first one.
    pub(crate) async fn first_completion(
        &self,
        key: &ObjectKey,
        id: CommandId,
    ) -> Result<CreatedVersion, client::Error> {
        self.client.complete_upload(key, id, Vec::new(), S3Facts::default(), Precondition::None).await
    }
}

fn named_parts(
    upload: &Sealed,
    stored: Vec<wire::Part>,
    tags: &[Option<Bytes>],
) -> Result<Vec<SealedPart>, InvalidInput> {
    let mut stored = stored.into_iter();
    let mut parts = Vec::new();
    for (number, tag) in (1..).zip(tags) {
        let differs =
            || InvalidInput::new(format!("part {number} was not sent, or was sent again with other bytes"));
        let part = upload.check(stored.next().filter(|part| part.number == number).ok_or_else(differs)?)?;
        if tag.as_ref().is_some_and(|tag| *tag != part.tag) {
            return Err(differs());
        }
        parts.push(part);
    }
    Ok(parts)
}
