//! The decision on each field of each input of `s3s`.
//!
//! A call names every field of its input. A field before `except` is bound to a variable, and the call has to honour or refuse it, or
//! the compiler reports the unused variable. A field after `except` needs an entry in [`reasons`].

/// Takes an input apart: `fields!(input: GetObjectInput { bucket, key } except { request_payer })`.
macro_rules! fields {
    ($input:ident: $kind:ident { $($used:ident),* $(,)? } $(except { $($other:ident),* $(,)? })?) => {
        let s3s::dto::$kind { $($used,)* $($($other: _,)*)? } = $input;
        $($(let () = crate::api::fields::reasons::$other;)*)?
    };
}
pub(super) use fields;

/// The fields that calls do not read from their inputs, with the reason.
#[allow(non_upper_case_globals)]
pub(super) mod reasons {
    macro_rules! reasons {
        ($($reason:literal: $($field:ident),*;)*) => {
            $($(#[doc = $reason] pub(in crate::api) const $field: () = ();)*)*
        };
    }

    reasons! {
        "Honoured for all calls by `front::dispatch`.":
            expected_bucket_owner, expected_source_bucket_owner;
        "Honoured by the module `checksums`, which reads the headers and the trailers.":
            checksum_algorithm, checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_md5, checksum_sha1,
            checksum_sha256, checksum_sha512, checksum_xxhash128, checksum_xxhash3, checksum_xxhash64, content_md5;
        "Honoured, but read from the `Call`, because `s3s` refuses or misreads valid values.":
            cache_control, content_disposition, content_encoding, content_language, content_length, content_type, copy_source,
            copy_source_if_match, copy_source_if_modified_since, copy_source_if_none_match, copy_source_if_unmodified_since,
            expires, if_match, if_modified_since, if_none_match, if_unmodified_since, range, response_cache_control,
            response_content_disposition, response_content_encoding, response_content_language, response_content_type,
            response_expires, tagging, website_redirect_location;
        "Ignored: nobody pays for requests. S3 ignores it for such buckets, too.":
            request_payer;
        "Ignored: no bucket can require a second factor. S3 ignores it for such buckets, too.":
            mfa;
        "Ignored: it only saves calls to a key management service, and encryption with one is refused.":
            bucket_key_enabled;
        "Ignored: objects have no annotations, so there are none to copy or leave out.":
            annotation_directive;
        "Ignored: its only value asks for the status of archived objects, and no object is archived.":
            optional_object_attributes;
        "Ignored: they describe the job of a restore and its temporary copy, and each object is always readable.":
            days, description, glacier_job_parameters, tier;
        "Ignored: Amazon's support once issued it to enable object lock later, which needs no token here.":
            token;
        "Ignored: a cluster is one place, which has the name of whichever region a client is configured for.":
            bucket_region;
        "Ignored: a policy cannot take a right from the tenant.":
            confirm_remove_self_bucket_access;
        "Ignored: the owner of everything in a bucket is its tenant, and a list cannot change that.":
            owner;
        "Ignored: the id alone identifies a grantee. A grantee without an id is refused.":
            display_name, email_address, type_;
    }
}
