"""Object lock with a key that may not bypass it. The tenant cannot be deleted afterwards."""

import datetime

from gateway import Case


class Locks(Case):
    def test_a_full_key_ends_no_lock(self):
        self.bucket += "-locked"
        self.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        day = datetime.timedelta(days=1)
        until = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + 2 * day
        for mode in ["GOVERNANCE", "COMPLIANCE"]:
            version = {"VersionId": self.put(ObjectLockMode=mode, ObjectLockRetainUntilDate=until)["VersionId"]}
            self.s3.delete_object(Bucket=self.bucket, Key="k")
            for bypass in [False, True]:
                named = {"Key": "k", "BypassGovernanceRetention": bypass, **version}
                self.refused("AccessDenied", 403, self.s3.delete_object, **named)
                self.refused("AccessDenied", 403, self.s3.put_object_retention, Retention={"Mode": mode, "RetainUntilDate": until - day}, **named)
            found = self.s3.get_object(Bucket=self.bucket, Key="k", **version)
            self.assertEqual((found["Body"].read(), found["ObjectLockMode"], found["ObjectLockRetainUntilDate"]), (b"bytes", mode, until))
        self.put(ObjectLockLegalHoldStatus="ON")
        self.refused("AccessDenied", 403, self.s3.put_object_legal_hold, Key="k", LegalHold={"Status": "OFF"})
        self.refused("InvalidBucketState", 409, self.s3.put_bucket_versioning, VersioningConfiguration={"Status": "Suspended"})
