"""A tenant publishes by policy and by ACL, after an operator has allowed it."""

import json
import time
import urllib.parse

from gateway import FORM, Case, client, eventually, exchange, form_body, form_fields, new_key, new_tenant, operator, public_bucket, send


def policy(bucket, prefix="", lists=False):
    allow = lambda action, resource: {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{resource}"}
    listing = {**allow("s3:ListBucket", bucket), "Condition": {"StringLike": {"s3:prefix": f"{prefix}*"}}}
    return json.dumps({"Version": "2012-10-17", "Statement": [allow("s3:GetObject", f"{bucket}/{prefix}*"), *[listing] * lists]}, indent=1)


def is_public(acl):
    return "AllUsers" in str(acl["Grants"])


class Public(Case):
    def allow(self, *more):
        return operator("bucket", "public", self.bucket, "--allow", *more)

    def publish(self, *arguments):
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(self.bucket, *arguments))

    def anonymous(self, path, method="GET", **headers):
        return exchange(method, f"/{self.bucket}{path}", headers)

    def test_a_key_alone_publishes_nothing(self):
        self.put()
        self.refused("AccessDenied", 403, self.s3.put_bucket_policy, Policy=policy(self.bucket))
        self.refused("AccessDenied", 403, self.s3.put_bucket_website, WebsiteConfiguration={"IndexDocument": {"Suffix": "k"}})
        for call in [self.s3.put_object, self.s3.put_object_acl, self.s3.create_multipart_upload]:
            self.refused("AccessControlListNotSupported", 400, call, Key="k", ACL="public-read")
        self.assertEqual(self.anonymous("/k").status, 403)

    def test_a_policy_opens_a_folder_until_it_is_withdrawn(self):
        self.allow()
        for key in ["open/k", "secret"]:
            self.put(key)
        self.publish("open/", True)
        self.assertEqual(self.s3.get_bucket_policy(Bucket=self.bucket)["Policy"], policy(self.bucket, "open/", True))
        self.assertTrue(self.s3.get_bucket_policy_status(Bucket=self.bucket)["PolicyStatus"]["IsPublic"])
        self.assertRegex(operator("bucket", "ls"), f'{self.bucket}.*objects under "open/", listing under "open/"')
        self.assertRegex(operator("usage", "--buckets"), f"public in .*/{self.bucket}: objects under")
        expected = {"/open/k": 200, "/open/x": 404, "/secret": 403, "/x": 403, "?prefix=open/": 200, "?list-type=2": 403, "?location": 200}
        closed = ["?versions&prefix=open/", "?uploads", "?policy", "/open/k?acl", "/open/k?tagging", "/open/k?versionId=null"]
        self.assertEqual({path: self.anonymous(path).status for path in [*expected, *closed]}, {**expected, **dict.fromkeys(closed, 403)})
        self.assertEqual({self.anonymous("/open/k", method).status for method in ["PUT", "DELETE"]}, {403})
        self.assertTrue(is_public(self.s3.get_object_acl(Bucket=self.bucket, Key="open/k")))
        self.refused("AccessControlListNotSupported", 400, self.s3.put_object_acl, Key="open/k", ACL="private")
        operator("bucket", "public", self.bucket, "--withdraw")
        self.assertEqual(self.anonymous("/open/k").status, 403)
        self.refused("NoSuchBucketPolicy", 404, self.s3.get_bucket_policy)

    def test_a_policy_is_narrowed_to_single_objects(self):
        """Plane tests its rights with a policy for all objects, and then names each object that is to stay public."""
        self.allow()
        public = ["logo é+.png", *(f"avatars/{number:064}" for number in range(150))]
        private = ["logo é+.png.old", "avatars/new", "secret"]
        for key in [public[0], public[-1], *private]:
            self.put(key)
        status = lambda key: self.anonymous(f"/{urllib.parse.quote(key)}").status
        self.publish()
        self.assertEqual(status("secret"), 200)
        narrow = json.loads(policy(self.bucket))
        narrow["Statement"][0]["Resource"] = [f"arn:aws:s3:::{self.bucket}/{key}" for key in public]
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps(narrow))
        self.assertEqual([status(key) for key in [public[0], public[-1], public[1], *private]], [200, 200, 404, 403, 403, 403])
        self.assertEqual(self.anonymous("?list-type=2").status, 403)
        acls = [is_public(self.s3.get_object_acl(Bucket=self.bucket, Key=key)) for key in [public[0], private[0]]]
        self.assertEqual(acls, [True, False])
        self.assertTrue(self.s3.get_bucket_policy_status(Bucket=self.bucket)["PolicyStatus"]["IsPublic"])
        self.assertRegex(operator("bucket", "ls"), f'{self.bucket}.*single objects such as "{public[1]}"')

    def test_a_policy_outside_the_subset_is_refused_by_name(self):
        self.allow()
        good = policy(self.bucket)
        for body, text in [(good.replace("GetObject", "PutObject").encode(), b"s3:PutObject"), (good.encode("utf-16"), b"UTF-8"), (b"", b"empty")]:
            answer = send("PUT", f"/{self.bucket}", body=body, query="policy=")
            self.assertEqual((answer.outcome, text in answer.body), ((400, "MalformedPolicy"), True))
        self.assert_status(send("PUT", f"/{self.bucket}", body=good.replace("\n", "\r\n").encode("utf-8-sig"), query="policy="), 204)
        narrow = client(key=new_key("--preset", "backup", "--bucket", self.bucket, "--prefix", "a/"))
        self.refused("AccessDenied", 403, narrow.delete_bucket_policy)

    def test_each_way_to_write_takes_an_acl(self):
        self.allow()
        self.put("put", ACL="public-read")
        self.put("changed")
        self.s3.put_object_acl(Bucket=self.bucket, Key="changed", ACL="public-read")
        self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=f"{self.bucket}/put", ACL="public-read")
        self.s3.copy_object(Bucket=self.bucket, Key="plain-copy", CopySource=f"{self.bucket}/put")
        place = {"Bucket": self.bucket, "Key": "parts"}
        place["UploadId"] = self.s3.create_multipart_upload(**place, ACL="public-read")["UploadId"]
        etag = self.s3.upload_part(**place, PartNumber=1, Body=b"bytes")["ETag"]
        self.s3.complete_multipart_upload(**place, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        form = form_body(form_fields(self.bucket, {"key": "form", "acl": "public-read"}), b"bytes")
        self.assert_status(exchange("POST", f"/{self.bucket}", FORM, form), 204)
        for key in ["put", "changed", "copy", "parts", "form"]:
            self.assertEqual(self.anonymous(f"/{key}").body, b"bytes", key)
            self.s3.put_object_acl(Bucket=self.bucket, Key=key, ACL="private")
            self.assertFalse(is_public(self.s3.get_object_acl(Bucket=self.bucket, Key=key)))
        # No condition and no range tells a private object from a missing one.
        for headers in [{}, {"If-None-Match": "*"}, {"Range": "bytes=99-"}]:
            self.assertEqual({self.anonymous(f"/{key}", **headers).outcome for key in ["put", "plain-copy", "x"]}, {(403, "AccessDenied")})
        self.s3.put_public_access_block(Bucket=self.bucket, PublicAccessBlockConfiguration={"BlockPublicAcls": True, "BlockPublicPolicy": True})
        self.refused("AccessDenied", 403, self.s3.put_object, Key="k", ACL="public-read")
        self.refused("AccessDenied", 403, self.s3.put_bucket_policy, Policy=policy(self.bucket))

    def test_each_tenant_has_a_public_bucket_of_one_name(self):
        self.bucket, tenants = f"{self.bucket}-media", [new_tenant(), new_tenant()]
        for name, key in tenants:
            self.s3 = client(key=key)
            self.s3.create_bucket(Bucket=self.bucket)
            self.allow("--tenant", name)
            self.put(body=name.encode(), ACL="public-read")
            self.put("own")
        (first, _), (second, second_key) = tenants
        self.assertEqual([exchange("GET", f"/{name}{self.bucket}/k").body.decode() for name in ["", f"{first}_", f"{second}_"]], [first, first, second])
        self.assertEqual([send("GET", f"/{first}_{self.bucket}/{key}", key=second_key).status for key in ["k", "own"]], [200, 403])
        self.assertEqual([send(method, f"/{first}_{self.bucket}/k", key=second_key).status for method in ["PUT", "DELETE"]], [403, 403])
        self.assertEqual([send("PUT", f"/{tenant}_new", key=second_key).status for tenant in [first, second]], [400, 400])
        self.assert_status(send("GET", f"/{second}_{self.bucket}/own", key=second_key), 200)
        self.assertIn(f"call it {first}_{self.bucket}".encode(), self.assert_status(send("GET", f"/{self.bucket}/k"), 404).body)

    def test_a_site_has_index_and_error_documents_in_a_sandbox(self):
        self.allow()
        self.publish()
        for key in ["index.html", "a b/index.html", "error.html"]:
            self.put(key, key.encode(), ContentType="text/html")
        site = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "error.html"}}
        self.s3.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration=site)
        self.assertLessEqual(site.items(), self.s3.get_bucket_website(Bucket=self.bucket).items())
        for path, status, body in [("/", 200, b"index.html"), ("/a%20b/?v=1", 200, b"a b/index.html"), ("/x", 404, b"error.html"), ("/x/", 404, b"error.html")]:
            page = self.anonymous(path)
            self.assertEqual((page.status, page.body), (status, body), path)
            self.assertRegex(page.headers["Content-Security-Policy"], "^sandbox (?!.*allow-same-origin)")
        self.assertEqual([self.anonymous(path).headers["Location"] for path in ["", "/a%20b"]], [f"./{self.bucket}/", "./a%20b/"])
        self.assertEqual(self.anonymous("/?list-type=2").status, 403)

    def test_the_setting_of_the_gateway_is_shown_and_cannot_be_undone_by_a_key(self):
        self.bucket = public_bucket()
        self.put("by-habit", ACL="private")
        self.assertEqual(self.anonymous("/by-habit").body, b"bytes")
        self.assertTrue(is_public(self.s3.get_object_acl(Bucket=self.bucket, Key="by-habit")))
        self.assertIn("s3:GetObject", self.s3.get_bucket_policy(Bucket=self.bucket)["Policy"])
        self.refused("AccessControlListNotSupported", 400, self.s3.put_object_acl, Key="by-habit", ACL="private")
        self.refused("AccessDenied", 403, self.s3.delete_bucket_policy)
        eventually("the listing has the mark", lambda: "all objects" in next(line for line in operator("bucket", "ls").splitlines() if "website" in line))

    def test_a_restore_announces_a_publication_and_never_allows_one(self):
        tenant, key = new_tenant()
        self.s3 = client(key=key)
        self.s3.create_bucket(Bucket=self.bucket)
        self.allow("--tenant", tenant)
        self.put(ACL="public-read")
        self.publish("open/")
        time.sleep(1.5)
        restore = ["restore", tenant, "--as-of", time.strftime("%FT%TZ", time.gmtime())]
        time.sleep(1)
        self.s3.put_object_acl(Bucket=self.bucket, Key="k", ACL="private")
        self.s3.delete_bucket_policy(Bucket=self.bucket)
        self.assertRegex(operator("incident", tenant), "(?s)ACLs.*public by policy")
        plan = operator(*restore, "--dry-run")
        self.assertRegex(plan, "ACLs +of 1 version")
        self.assertIn('this will be public: objects under "open/", objects with public-read', plan)
        operator("--tenant", tenant, "bucket", "public", self.bucket, "--withdraw")
        self.assertNotIn("will be public", operator(*restore, "--yes"))
        self.assertEqual(exchange("GET", f"/{tenant}_{self.bucket}/k").status, 403)
        self.assertNotIn("open/", self.allow("--tenant", tenant))
