"""Keys that sign JSON Web Tokens, for the provider and for the tests that forge its tokens."""

import base64
import json
import uuid

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def jwt(header, claims, sign):
    """A token whose signature `sign` computes from the signed bytes."""
    signed = ".".join(base64url(json.dumps(part).encode()) for part in [header, claims])
    return f"{signed}.{base64url(sign(signed.encode()))}"


class SigningKey:
    """A new key for RS256 or ES256."""

    def __init__(self, algorithm, key_id=None):
        self.algorithm, self.id = algorithm, key_id or uuid.uuid4().hex
        self.private = rsa.generate_private_key(65537, 2048) if algorithm == "RS256" else ec.generate_private_key(ec.SECP256R1())

    def sign(self, data):
        if self.algorithm == "RS256":
            return self.private.sign(data, padding.PKCS1v15(), hashes.SHA256())
        pair = utils.decode_dss_signature(self.private.sign(data, ec.ECDSA(hashes.SHA256())))
        return b"".join(number.to_bytes(32, "big") for number in pair)

    def token(self, claims, **header):
        return jwt({"alg": self.algorithm, "kid": self.id, **header}, claims, self.sign)

    def jwk(self):
        """The private key, as in section 6 of RFC 7518."""
        own = self.private.private_numbers()
        public = own.public_numbers
        if self.algorithm == "RS256":
            kind, width = {"kty": "RSA"}, None
            numbers = dict(n=public.n, e=public.e, d=own.d, p=own.p, q=own.q, dp=own.dmp1, dq=own.dmq1, qi=own.iqmp)
        else:
            kind, width = {"kty": "EC", "crv": "P-256"}, 32
            numbers = dict(x=public.x, y=public.y, d=own.private_value)
        encoded = {name: base64url(number.to_bytes(width or (number.bit_length() + 7) // 8, "big")) for name, number in numbers.items()}
        return {**kind, **encoded, "kid": self.id, "alg": self.algorithm, "use": "sig"}
