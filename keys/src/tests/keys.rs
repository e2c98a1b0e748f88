use super::*;
use crate::{KeyError, KeyId};

fn legacy_ring() -> SealingKeyRing {
    SealingKeyRing::parse(&"01".repeat(32)).unwrap()
}

/// A file survives an editor of Windows. An invalid one is refused without showing a key.
#[test]
fn files_are_parsed() {
    let mut ring = legacy_ring();
    let id = ring.add(&Constant(9)).unwrap();
    ring.retire_others(id);
    let text = ring.text();
    assert_eq!(
        SealingKeyRing::parse(&format!("\u{feff}{}\r\n", text.replace('\n', " \r\n"))).as_ref(),
        Ok(&ring)
    );
    assert_eq!(SealingKeyRing::parse(&format!("\u{feff}{}\r\n", "01".repeat(32))), Ok(legacy_ring()));
    let (mistyped, unknown) = (text.replace("0909\n", "0908\n"), text.replace("retired", "old"));
    for bad in
        ["", "# none", "00", &"0g".repeat(32), &text.repeat(2), &text[..text.len() - 3], &mistyped, &unknown]
    {
        let error = SealingKeyRing::parse(bad).unwrap_err().to_string();
        assert!(!error.contains("0101") && !error.contains("0909"), "{error}");
    }
    assert!(!format!("{ring:?}").contains("9, 9"));
    assert_eq!((10..40).filter(|byte| ring.add(&Constant(*byte)).is_ok()).count(), 15);
}

/// A lying server can neither remove the networks of a key, nor widen them.
#[test]
fn secrets_authenticate_networks() {
    let ring = ring();
    let networks = vec!["192.0.2.0/28".to_owned(), "2001:db8::/48".to_owned()];
    let bound = AccessKey { networks, ..access_key(&ring) };
    assert!(ring.open_secret(&bound).is_err());
    let bound = ring.choose(Some(0)).unwrap().seal_secret(&Constant(3), bound, "secret");
    assert_eq!(ring.open_secret(&bound).unwrap(), "secret");
    let changes: [fn(&mut Vec<String>); 4] = [
        |networks| networks.clear(),
        |networks| networks.truncate(1),
        |networks| networks.push("0.0.0.0/0".into()),
        |networks| networks[0] = "192.0.2.0/24".into(),
    ];
    for change in changes {
        let mut changed = bound.clone();
        change(&mut changed.networks);
        assert!(ring.open_secret(&changed).is_err(), "{changed:?}");
    }
}

/// A secret opens only with the id, the tenant, the grants and the expiry that it was sealed with.
#[test]
fn secrets_authenticate_owner_and_rights() {
    let (ring, key) = (ring(), access_key(&ring()));
    assert_eq!(ring.open_secret(&key).unwrap(), "secret");
    let changes: [fn(&mut AccessKey); 8] = [
        |key| key.id.push('B'),
        |key| key.tenant = "beaune".into(),
        |key| key.expires_ms = 0,
        |key| key.grants[0].bucket.clear(),
        |key| key.grants[0].prefix.clear(),
        |key| key.grants[0].rights.push(3),
        |key| key.grants.push(Grant::default()),
        |key| (key.grants[0].bucket, key.grants[0].prefix) = ("backup2026".into(), "/".into()),
    ];
    for change in changes {
        let mut changed = key.clone();
        change(&mut changed);
        assert_eq!(ring.open_secret(&changed), Err(KeyError::NotAuthentic(ring.keys()[0].id)), "{changed:?}");
    }
    for (ring, key) in [(ring, key), (legacy_ring(), access_key(&legacy_ring()))] {
        for place in 0..key.sealed_secret.len() {
            let mut flipped = key.sealed_secret.to_vec();
            flipped[place] ^= 3;
            for sealed_secret in [flipped.into(), key.sealed_secret.slice(..place)] {
                assert!(
                    ring.open_secret(&AccessKey { sealed_secret, ..key.clone() }).is_err(),
                    "byte {place}"
                );
            }
        }
    }
}

/// After a rotation, no answer of a server brings format 1 back. Its objects stay readable. The golden bytes freeze that format.
#[test]
fn a_retired_legacy_key_opens_only_objects() {
    let mut ring = legacy_ring();
    let (old, key) = (ring.keys()[0].id, access_key(&ring));
    assert_eq!(
        hex(&key.sealed_secret),
        "010303030303030303030303038b0477e89af03bf5236499d75cb2588386c1ffc9160e"
    );
    let object =
        TenantKeychain::of_reply(ring.clone(), None).new_object_key(&Constant(3), TENANT, None).unwrap();
    let new = ring.add(&Constant(9)).unwrap();
    assert!(ring.is_rotating() && ring.open_secret(&key).is_ok() && ring.remove(old).is_err());
    assert_eq!(ring.choose(Some(old.0)).err(), Some(KeyError::NoTenantKeys));
    let wrapped = ring.choose(Some(0)).unwrap().wrap(&Constant(3), TENANT, &SecretKey([2; 32]));
    assert_eq!(wrapped, Err(KeyError::NoTenantKeys));

    ring.retire_others(new);
    assert_eq!(ring.open_secret(&key), Err(KeyError::RetiredSealingKey(old)));
    assert_eq!(ring.with_retired().open_secret(&key).unwrap(), "secret");
    let chosen =
        [None, Some(old.0), Some(7), Some(0)].map(|id| Some(ring.with_retired().choose(id).ok()?.id()));
    assert_eq!(chosen, [None, None, None, Some(new)]);
    assert!(!ring.is_rotating() && TenantKeychain::new(ring.clone()).open(TENANT, &object).is_ok());

    ring.remove(old).unwrap();
    assert_eq!(
        TenantKeychain::new(ring.clone()).open(TENANT, &object).err(),
        Some(KeyError::MissingLegacyKey)
    );
    ring.merge(&legacy_ring());
    assert_eq!(ring.open_secret(&key), Err(KeyError::RetiredSealingKey(old)));
}

/// Neither a tenant key nor an object opens for another tenant, under another id, or with a retired key.
#[test]
fn keys_stay_with_their_tenant() {
    let (mut keys, key) = (keychain(), tenant_key());
    let object = keys.new_object_key(&Constant(3), TENANT, None).unwrap();
    assert_eq!(
        keys.open("beaune", &object).err(),
        Some(KeyError::MissingTenantKey("beaune".into(), KeyId(key.id)))
    );
    assert!(keys.add("beaune", &key).is_err() && keys.open("beaune", &object).is_err());
    assert!(keys.add(TENANT, &TenantKey { id: 7, ..key.clone() }).is_err());
    let wraps = vec!["garbage".into(), key.wraps[0].clone(), "garbage".into()];
    assert_eq!(TenantKeychain::new(ring()).add(TENANT, &TenantKey { wraps, ..key.clone() }), Ok(()));

    let mut rotated = ring();
    let new = rotated.add(&Constant(9)).unwrap();
    let rewrapped =
        rotated.choose(Some(new.0)).unwrap().reseal_tenant_key(&Constant(3), &rotated, TENANT, &key);
    rotated.retire_others(new);
    let mut keys = TenantKeychain::new(rotated);
    assert_eq!(keys.add(TENANT, &key), Err(KeyError::RetiredSealingKey(ring().keys()[0].id)));
    assert!(keys.add(TENANT, &rewrapped.unwrap()).is_ok() && keys.open(TENANT, &object).is_ok());
}

/// The keys of the cluster alone do not open an SSE-C object of either format.
#[test]
fn objects_need_their_customer_key() {
    let [own, other] = [4, 5].map(|byte| CustomerKey::new(&[byte; 32]).unwrap());
    for keys in [keychain(), TenantKeychain::of_reply(legacy_ring(), None)] {
        let object = keys.new_object_key(&Constant(3), TENANT, Some(&own)).unwrap();
        let opened = [Some(&own), Some(&other), None].map(|key| keys.open_with(TENANT, &object, key).is_ok());
        assert_eq!(opened, [true, false, false]);
    }
    assert!(CustomerKey::new(&[1; 31]).is_none());
}
