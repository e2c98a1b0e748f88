"""A person who uses the portal through plain HTTP requests, and so can also send those that no page offers."""

import html.parser
import http.client
import http.cookies
import random
import urllib.parse

from harness import PORTAL, site, unique

SESSION = "__Host-cadole-session"


class Page(html.parser.HTMLParser):
    """A response, with its text, tags, links, and the values of its fields."""

    def __init__(self, url, response):
        super().__init__()
        self.url, self.status, self.headers, self.body = url, response.status, response.headers, response.read().decode()
        self.location = self.headers["Location"] and urllib.parse.urljoin(url, self.headers["Location"])
        self.text, self.tags, self.links, self.fields, self.textarea = "", set(), [], {}, None
        self.feed(self.body)

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        self.tags.add(tag)
        if tag == "a":
            self.links.append(attributes.get("href", ""))
        elif tag == "input" and (attributes.get("type") not in ["radio", "checkbox"] or "checked" in attributes):
            self.fields[attributes.get("name")] = attributes.get("value", "")
        elif tag == "textarea":
            self.textarea = attributes["id"]

    def handle_data(self, data):
        self.text += data.replace("\xa0", " ") + " "
        if self.textarea:
            self.fields[self.textarea], self.textarea = data, None

    def link(self, part):
        return next(link for link in self.links if part in link)

    def expect(self, status=200, text=""):
        assert self.status == status and text in self.text, f"{self.url}: expected {status} {text!r}, got {self.status}: {self.text}"
        return self


def query(url):
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


class Visitor:
    """Paths without a leading slash are those of `tenant`."""

    def __init__(self, tenant=None, account=None):
        self.tenant, self.account, self.csrf, self.jars = tenant, account or unique("account"), "", {}
        self.cookies = self.jars[urllib.parse.urlsplit(PORTAL).netloc] = {}
        self.headers = {"Accept-Language": "en"}

    @classmethod
    def invited(cls, tenant, role, name="Camille Martin", second_factor=True):
        """A new member who has signed in."""
        visitor, invitation = cls(tenant), site().invite(tenant, name, role)
        visitor.id = invitation["id"]
        visitor.accept(invitation["link"]).expect()
        if second_factor:
            visitor.sign_in().expect()
        return visitor

    def copy(self):
        """A thief who has the portal's cookies, and the token of its forms."""
        thief = Visitor(self.tenant)
        thief.cookies.update(self.cookies)
        thief.csrf = self.csrf
        return thief

    def send(self, method, url, fields=None, headers=None):
        url = urllib.parse.urljoin(f"{PORTAL}/tenants/{self.tenant}/", url)
        scheme, host, path, parameters, _ = urllib.parse.urlsplit(url)
        jar = self.jars.setdefault(host, {})
        headers = {**self.headers, "Cookie": "; ".join(map("=".join, jar.items())), **(headers or {})}
        if fields is not None:
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        connection = http.client.HTTPSConnection(host, context=site().trust) if scheme == "https" else http.client.HTTPConnection(host)
        connection.request(method, f"{path}?{parameters}".removesuffix("?"), fields and urllib.parse.urlencode(fields), headers)
        page = Page(url, connection.getresponse())
        connection.close()
        for line in page.headers.get_all("Set-Cookie", []):
            jar.update({name: cookie.value for name, cookie in http.cookies.SimpleCookie(line).items()})
        self.csrf = page.fields.get("csrf", self.csrf)
        return page

    def get(self, url):
        """Follows redirects."""
        page = self.send("GET", url)
        return self.get(page.location) if page.location else page

    def post(self, url, headers=None, **fields):
        return self.send("POST", url, {"csrf": self.csrf, "form": random.randrange(1, 1 << 64), **fields}, headers)

    def authorize(self, start="/sign-in?second_factor=1"):
        """Logs in at the provider. Returns the portal's request, and the address to which the provider sends the browser."""
        request = self.send("GET", start).expect(303).location
        self.jars.pop(urllib.parse.urlsplit(request).netloc, None)
        code = "123456" if "second_factor" in start else ""
        resumed = self.send("POST", self.get(request).expect().url, {"account": self.account, "code": code})
        return query(request), self.send("GET", resumed.location).location

    def sign_in(self):
        return self.get(self.authorize()[1])

    def accept(self, invitation):
        return self.get(self.authorize(self.get(invitation).expect().link("invitation="))[1])

    def new_bucket(self, name="files", protection="plain"):
        self.post("buckets/new", name=name, protection=protection).expect(303)

    def new_key(self, **changes):
        """The fields of the page with the secret."""
        return self.post("keys/new", **{"description": "backup", "bucket": "files", "access": "write", "days": 365, **changes}).expect().fields
