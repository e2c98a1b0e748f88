//! AES-256-GCM from one of two libraries.
//!
//! `aws-lc` encrypts from one buffer into another, which saves a copy, but takes a minute to compile. So gateways have it, and
//! services use `ring`, which they need for their connections anyway.

#[cfg(feature = "aws-lc")]
pub(super) use with_aws_lc::Gcm;
#[cfg(not(feature = "aws-lc"))]
pub(super) use with_ring::Gcm;

pub(super) const TAG_BYTES: usize = 16;
pub(super) type Nonce = [u8; 12];

#[cfg(feature = "aws-lc")]
mod with_aws_lc {
    use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

    use crate::secret_key::{SecretKey, infallible};

    pub(in crate::cipher) struct Gcm(LessSafeKey);

    impl Gcm {
        pub(in crate::cipher) fn new(key: &SecretKey) -> Self {
            Self(LessSafeKey::new(infallible(UnboundKey::new(&AES_256_GCM, &key.0))))
        }

        pub(in crate::cipher) fn seal(
            &self,
            nonce: super::Nonce,
            plain: &[u8],
            text: &mut [u8],
            tag: &mut [u8],
        ) {
            let nonce = Nonce::assume_unique_for_key(nonce);
            infallible(self.0.seal_out_of_place_scatter(nonce, Aad::empty(), plain, text, &[], tag));
        }

        pub(in crate::cipher) fn seal_in_place(&self, nonce: super::Nonce, text: &mut [u8], tag: &mut [u8]) {
            let nonce = Nonce::assume_unique_for_key(nonce);
            infallible(self.0.seal_in_place_scatter(nonce, Aad::empty(), text, &[], tag));
        }

        /// Returns whether the text is authentic.
        pub(in crate::cipher) fn open(
            &self,
            nonce: super::Nonce,
            text: &[u8],
            tag: &[u8; super::TAG_BYTES],
            plain: &mut [u8],
        ) -> bool {
            self.0
                .open_separate_gather(Nonce::assume_unique_for_key(nonce), Aad::empty(), text, tag, plain)
                .is_ok()
        }
    }
}

#[cfg(any(test, not(feature = "aws-lc")))]
mod with_ring {
    use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};

    use crate::secret_key::{SecretKey, infallible};

    pub(in crate::cipher) struct Gcm(LessSafeKey);

    impl Gcm {
        pub(in crate::cipher) fn new(key: &SecretKey) -> Self {
            Self(LessSafeKey::new(infallible(UnboundKey::new(&AES_256_GCM, &key.0))))
        }

        pub(in crate::cipher) fn seal(
            &self,
            nonce: super::Nonce,
            plain: &[u8],
            text: &mut [u8],
            tag: &mut [u8],
        ) {
            text.copy_from_slice(plain);
            self.seal_in_place(nonce, text, tag);
        }

        pub(in crate::cipher) fn seal_in_place(&self, nonce: super::Nonce, text: &mut [u8], tag: &mut [u8]) {
            let nonce = Nonce::assume_unique_for_key(nonce);
            tag.copy_from_slice(
                infallible(self.0.seal_in_place_separate_tag(nonce, Aad::empty(), text)).as_ref(),
            );
        }

        /// Returns whether the text is authentic.
        pub(in crate::cipher) fn open(
            &self,
            nonce: super::Nonce,
            text: &[u8],
            tag: &[u8; super::TAG_BYTES],
            plain: &mut [u8],
        ) -> bool {
            plain.copy_from_slice(text);
            let nonce = Nonce::assume_unique_for_key(nonce);
            self.0.open_in_place_separate_tag(nonce, Aad::empty(), Tag::from(*tag), plain, 0..).is_ok()
        }
    }
}

#[cfg(all(test, feature = "aws-lc"))]
mod tests {
    use super::*;
    use crate::secret_key::SecretKey;

    /// A gateway reads what a service has written, and the reverse.
    #[test]
    fn both_libraries_agree() {
        let key = SecretKey([7; 32]);
        let of_gateway = with_aws_lc::Gcm::new(&key);
        let of_service = with_ring::Gcm::new(&key);
        for length in [0, 1, 100, 65_520] {
            let (plain, nonce) = (vec![3; length], [5; 12]);
            let [mut one, mut other] = [(); 2].map(|()| (vec![0; length], [0; TAG_BYTES]));
            of_gateway.seal(nonce, &plain, &mut one.0, &mut one.1);
            of_service.seal(nonce, &plain, &mut other.0, &mut other.1);
            assert!(one == other, "{length} bytes");
            let mut opened = vec![0; length];
            assert!(of_service.open(nonce, &one.0, &one.1, &mut opened) && opened == plain);
            assert!(!of_service.open([6; 12], &one.0, &one.1, &mut opened));
        }
    }
}
