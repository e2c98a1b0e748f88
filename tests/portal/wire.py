"""A client of the portal's API on the gateways. It reads the messages from the schema, and encodes them from dictionaries."""

import io
import itertools
import pathlib
import re
import types
import urllib.request

from harness import DEADLINE_S, GATEWAYS, claims, s3, site, unique

FILES = (pathlib.Path(__file__).resolve().parents[2] / "proto/schema").glob("*.proto")
SCHEMA = re.sub(r"//.*", "", "".join(file.read_text() for file in FILES))
MESSAGES = {
    message: {name: (label.strip(), kind, int(number)) for label, kind, name, number in re.findall(r"(repeated |optional |)(\w+) (\w+) = (\d+);", body)}
    for message, body in re.findall(r"^message (\w+) \{(\}|.*?^\})", SCHEMA, re.M | re.S)
}
ENUMS = {
    enum: {name[len(enum) + sum(map(str.isupper, enum)) :]: int(number) for name, number in re.findall(r"(\w+) = (\d+);", body)}
    for enum, body in re.findall(r"^enum (\w+) \{(.*?)\}", SCHEMA, re.M | re.S)
}
MEDIA_TYPE = "application/x-protobuf"
# Calls alternate between the gateways, so each test also shows that they share their sessions.
TURNS = itertools.cycle(range(len(GATEWAYS)))


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(stream):
    byte = stream.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(stream) << 7


def encode(message, values):
    encoded = b""
    for name, value in values.items():
        _, kind, number = MESSAGES[message][name]
        if kind == "fixed64":
            packed = b"".join(item.to_bytes(8, "little") for item in (value if isinstance(value, list) else [value]))
            encoded += varint(number << 3 | 2) + varint(len(packed)) + packed if isinstance(value, list) else varint(number << 3 | 1) + packed
            continue
        value = encode(kind, value) if kind in MESSAGES else ENUMS.get(kind, {}).get(value, value)
        value = value.encode() if isinstance(value, str) else value
        encoded += varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value
    return encoded


def decode(kind, raw):
    """An absent message or optional field is None. A packed list stays in its encoding."""
    if kind not in MESSAGES:
        names = {number: name for name, number in ENUMS.get(kind, {}).items()}
        return raw.decode() if kind == "string" else names.get(raw, raw)
    stream, found, values = io.BytesIO(raw), {}, {}
    while stream.tell() < len(raw):
        tag = read_varint(stream)
        number = int.from_bytes(stream.read(8), "little") if tag & 7 == 1 else read_varint(stream)
        found.setdefault(tag >> 3, []).append(stream.read(number) if tag & 7 == 2 else number)
    for name, (label, inner, number) in MESSAGES[kind].items():
        default = [] if label or inner in MESSAGES else [b"" if inner in ["string", "bytes"] else 0]
        items = [decode(inner, item) for item in found.get(number, default)]
        values[name] = items if label == "repeated" else next(iter(items), None)
    return types.SimpleNamespace(**values)


def send(gateway=None, headers=None, **request):
    """The answer to a request, or the name of its problem."""
    url = GATEWAYS[next(TURNS) if gateway is None else gateway] + "/portal/v1"
    post = urllib.request.Request(url, encode("PortalRequest", request), {"Content-Type": MEDIA_TYPE, **(headers or {})})
    with urllib.request.urlopen(post, timeout=DEADLINE_S) as response:
        reply = decode("PortalReply", response.read())
    return reply.refusal.problem if reply.refusal else next(answer for answer in vars(reply).values() if answer)


def fate(answer):
    return answer if isinstance(answer, str) else "OK"


def token(subject, **changes):
    return site().keys["ES256"].token(claims(subject, **changes))


def sign_in(id_token, invitation="", gateway=None):
    return send(gateway, sign_in=dict(id_token=id_token, invitation=invitation))


class Person:
    """A member who has signed in. Without arguments, this is the administrator of a new tenant."""

    def __init__(self, tenant=None, code=None, subject=None, **changes):
        self.tenant, self.subject = tenant or site().new_tenant(), subject or unique("account")
        if code is None:
            code = site().invite(self.tenant, "Camille Lefèvre", "administrator")["code"]
        self.session = sign_in(token(self.subject, **changes), code)
        assert fate(self.session) == "OK", self.session
        self.id = next(member.id for member in self.session.memberships if member.tenant == self.tenant)

    def tries(self, **request):
        return fate(self.send(**request))

    def does(self, **request):
        answer = self.send(**request)
        assert fate(answer) == "OK", (request, answer)
        return answer

    def send(self, **request):
        return send(**{"ticket": self.session.ticket, "tenant": self.tenant, **request})

    def invites(self, role, name="Dominique Petit", subject=None):
        return Person(self.tenant, self.does(invite=dict(name=name, role=role)).code, subject)

    def again(self, **changes):
        """Another session of the same person."""
        return Person(self.tenant, "", self.subject, **changes)

    def new_key(self, access="WRITE", **fields):
        return self.does(create_key={"access": access, "days": 365, **fields})

    def now_ms(self):
        return self.does(overview={}).now_ms


def every_call(chief):
    """Valid arguments for all calls about the tenant of this administrator, in an order in which all succeed."""
    chief.does(create_bucket=dict(name="files"))
    key, spare = chief.new_key().key.id, chief.invites("MEMBER", "Spare").id
    restore = dict(bucket="files", as_of_ms=chief.now_ms() - 1)
    new = chief.new_key()
    program = s3(new.key.id, new.secret)
    program.put_object(Bucket="files", Key="lost")
    program.delete_object(Bucket="files", Key="lost")
    lost = chief.does(versions=dict(bucket="files", key=b"lost")).versions[0]
    undo = dict(authors=[lost.author], as_of_ms=restore["as_of_ms"])
    calls = dict(
        bucket="files",
        authors=dict(ids=[lost.author]),
        changes=dict(author=lost.author),
        search_files=dict(words="lost", bucket="files"),
        check=dict(bucket="files"),
        copy_version=dict(bucket="files", key=b"lost", version=lost.version, label="copy"),
        set_routine=dict(bucket="files", routine=dict(pruned_after_ms=86_400_000)),
        find_files=dict(words="lost"),
        versions=dict(bucket="files", key=b"lost"),
        preview_undelete=dict(bucket="files"),
        undelete=dict(bucket="files"),
        set_bucket=dict(name="files", keep_days=30),
        create_bucket=dict(name="second"),
        delete_bucket="second",
        enable_versioning="files",
        create_key=dict(access="READ", days=1),
        replace_key=dict(id=key, days=1),
        bind_key=dict(id=key, days=1, networks="192.0.2.0/28"),
        remove_key=key,
        invite=dict(name="Guest", role="ADMINISTRATOR"),
        remove_person=spare,
        **{name: {} for name in ["overview", "usage", "export_usage", "buckets", "keys", "people", "history", "losses", "traffic", "restores", "freeze"]},
        preview_restore=restore,
        start_restore=restore,
        preview_undo=undo,
        start_undo=undo,
    )
    assert set(calls) == set(MESSAGES["PortalRequest"]) - {"ticket", "tenant", "form_id", "sign_in", "sign_out"}, "a call has no test"
    return calls
