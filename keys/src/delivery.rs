//! Brings the keys of a tenant from a gateway to a service of that tenant.
//!
//! A service encrypts its objects itself, so it needs its tenant's keys. Only gateways can open these, and a service reaches none. So
//! the leader passes two messages between them. It must learn no key, and must not be able to give the service a key of its own:
//!
//! 1. The service makes an X25519 key, and signs a request with its certificate.
//! 2. The gateway checks that the signer is a service of this tenant. It seals the tenant's keys with a secret that it derives from
//!    the service's X25519 key and a new one of its own, and signs the answer.
//! 3. The service checks that the signer is a gateway, and opens the keys.
//!
//! A replayed request gives its sender nothing, since only the service has the secret half of its X25519 key. Decision 47 has the
//! alternatives.

use bytes::Bytes;
use client::Cluster;
use curve25519_dalek::MontgomeryPoint;
use env::{Clock, Env, Net};
use proto::wire::{KeyAnswer, KeyRequest, Signature};
use proto::{ClusterId, Identity, InvalidInput, Serial, TenantName};

use crate::secret_key::{KEY_BYTES, SecretKey};
use crate::{KeyError, SealingKeyRing, TenantKeychain};

/// The purpose of the sealed keys in an answer.
const DELIVERY: &[u8] = b"delivery";

/// A service's request for the keys of its tenant, and the secret that opens the answer.
pub struct KeyOrder {
    secret: SecretKey,
    request: KeyRequest,
}

impl KeyOrder {
    /// Makes and signs a request. With `is_for_writing`, the tenant gets its first key if it has none.
    ///
    /// # Errors
    ///
    /// When the key of the service's certificate cannot sign.
    pub fn new<E: Env>(
        cluster: &Cluster<E>,
        tenant: &TenantName,
        is_for_writing: bool,
    ) -> Result<Self, InvalidInput> {
        let secret = SecretKey::random(cluster.env().rng());
        let mut request = KeyRequest {
            tenant: tenant.to_string(),
            public_key: public_key(&secret),
            is_for_writing,
            signature: None,
        };
        request.signature = Some(cluster.env().net().sign(&request.statement(&id_of(cluster)))?);
        Ok(Self { secret, request })
    }

    /// The message for the leader.
    pub fn request(&self) -> &KeyRequest {
        &self.request
    }

    /// Opens the keys in an answer.
    ///
    /// # Errors
    ///
    /// The failure of the gateway, or the reason why the answer is not genuine.
    pub fn open<E: Env>(
        &self,
        cluster: &Cluster<E>,
        answer: &KeyAnswer,
    ) -> Result<TenantKeychain, InvalidInput> {
        let KeyRequest { tenant, public_key: own_key, .. } = &self.request;
        let signer = signer(cluster, &answer.statement(&id_of(cluster)), answer.signature.as_ref())?;
        if !matches!(signer, Identity::Gateway(_))
            || (&answer.tenant, &answer.request_key) != (tenant, own_key)
        {
            return Err(InvalidInput::new(format!(
                "the answer of {signer} is not a gateway's answer to this request"
            )));
        }
        if !answer.failure.is_empty() {
            return Err(InvalidInput::new(format!("{signer} says: {}", answer.failure)));
        }
        let shared = shared_key(&self.secret, &answer.public_key, [own_key, &answer.public_key])?;
        let opened = shared.open(&[DELIVERY, tenant.as_bytes()], &answer.sealed_keys);
        let opened =
            opened.ok_or_else(|| InvalidInput::new(format!("the keys from {signer} are not authentic")))?;
        Ok(TenantKeychain::of_service(tenant, opened.chunks(KEY_BYTES).filter_map(SecretKey::parse)))
    }
}

/// A gateway's answer to a request. It has a failure unless the request is genuine, and the ring opens the tenant's keys.
///
/// # Errors
///
/// When the cluster is unresponsive, or the gateway's key cannot sign. The service repeats its request then.
pub async fn answer<E: Env>(
    cluster: &Cluster<E>,
    ring: SealingKeyRing,
    request: &KeyRequest,
) -> Result<KeyAnswer, client::Error> {
    let secret = SecretKey::random(cluster.env().rng());
    let mut answer = KeyAnswer {
        tenant: request.tenant.clone(),
        request_key: request.public_key.clone(),
        public_key: public_key(&secret),
        ..Default::default()
    };
    match sealed_keys(cluster, ring, request, &secret).await {
        Ok(sealed) => answer.sealed_keys = sealed,
        Err(KeyError::Cluster(error @ client::Error::Unavailable(_))) => return Err(error),
        Err(error) => answer.failure = error.to_string(),
    }
    answer.signature = Some(cluster.env().net().sign(&answer.statement(&id_of(cluster)))?);
    Ok(answer)
}

async fn sealed_keys<E: Env>(
    cluster: &Cluster<E>,
    ring: SealingKeyRing,
    request: &KeyRequest,
    secret: &SecretKey,
) -> Result<Bytes, KeyError> {
    let tenant = request.tenant.as_str();
    check_request(cluster, request).map_err(client::Error::from)?;
    let shared = shared_key(secret, &request.public_key, [&request.public_key, &public_key(secret)])
        .map_err(client::Error::from)?;

    let keychain = if request.is_for_writing {
        TenantKeychain::for_writing(cluster, ring, tenant).await?
    } else {
        TenantKeychain::for_reading(cluster, ring, tenant).await?
    };
    // The first format would need the sealing key itself.
    if request.is_for_writing && keychain.writes_legacy() {
        return Err(KeyError::NoTenantKeys);
    }
    let plain: Vec<u8> = keychain.for_services(tenant)?.into_iter().flat_map(|key| key.0).collect();
    Ok(shared.seal(cluster.env().rng(), &[DELIVERY, tenant.as_bytes()], &plain))
}

fn check_request<E: Env>(cluster: &Cluster<E>, request: &KeyRequest) -> Result<(), InvalidInput> {
    match signer(cluster, &request.statement(&id_of(cluster)), request.signature.as_ref())? {
        Identity::Tenant(own) | Identity::Writer(own) if own.as_str() == request.tenant => Ok(()),
        other => {
            Err(InvalidInput::new(format!("{other} is no service of the tenant, and gets none of its keys")))
        }
    }
}

/// The holder who has signed the statement, if its certificate has neither ended nor been revoked.
fn signer<E: Env>(
    cluster: &Cluster<E>,
    statement: &[u8],
    signature: Option<&Signature>,
) -> Result<Identity, InvalidInput> {
    let signature = signature.ok_or_else(|| InvalidInput::new("the message is not signed"))?;
    cluster.env().net().verify(statement, signature)?;
    let holder = signature.holder.clone().unwrap_or_default();
    let identity: Identity = holder.identity.parse()?;
    // A lying leader could set cluster time back, so this machine's clock decides.
    if signature.certificate_end_ms < cluster.env().clock().wall().as_millis() {
        return Err(InvalidInput::new(format!("the certificate of {identity} has ended")));
    }
    let is_trusted = cluster.local().trust().check(&identity, &Serial::new(&holder.serial));
    is_trusted.map_err(|failure| InvalidInput::new(failure.message))?;
    Ok(identity)
}

fn id_of<E: Env>(cluster: &Cluster<E>) -> Bytes {
    cluster.id().map(ClusterId::to_wire).unwrap_or_default()
}

fn public_key(secret: &SecretKey) -> Bytes {
    Bytes::copy_from_slice(MontgomeryPoint::mul_base_clamped(secret.0).as_bytes())
}

/// The key that both sides derive, from X25519 (RFC 7748) and the public keys of the request and the answer.
fn shared_key(
    secret: &SecretKey,
    other: &[u8],
    [of_request, of_answer]: [&[u8]; 2],
) -> Result<SecretKey, InvalidInput> {
    let unusable = || InvalidInput::new("the other side's X25519 key is not valid");
    let point = MontgomeryPoint(other.try_into().map_err(|_| unusable())?);
    let shared = SecretKey(point.mul_clamped(secret.0).to_bytes());
    // A point of small order gives a secret that everybody knows (RFC 7748, section 6.1).
    if shared.equals(&[0; KEY_BYTES]) {
        return Err(unusable());
    }
    Ok(shared.derive(&[DELIVERY, of_request, of_answer]))
}

#[cfg(test)]
mod tests {
    use proto::text::{from_hex, hex};

    use super::*;

    /// The keys are those of RFC 7748, section 6.1. Services and gateways of different versions have to agree on the result.
    #[test]
    fn golden_agreement() {
        let [service, gateway] = [
            "77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a",
            "5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb",
        ]
        .map(|digits| SecretKey::parse(&from_hex(digits).unwrap()).unwrap());
        let of_request = public_key(&service);
        let of_answer = public_key(&gateway);
        assert_eq!(hex(&of_request), "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
        let secret = from_hex("4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742").unwrap();
        let expected = SecretKey::parse(&secret).unwrap().derive(&[b"delivery", &of_request, &of_answer]);
        assert_eq!(shared_key(&service, &of_answer, [&of_request, &of_answer]), Ok(expected.clone()));
        assert_eq!(shared_key(&gateway, &of_request, [&of_request, &of_answer]), Ok(expected));
        assert!(shared_key(&service, &[0; 32], [&of_request, &of_answer]).is_err());
    }
}
