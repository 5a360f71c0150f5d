"""Buckets in another region than the configured one, and buckets with versioning."""

import time
import uuid

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets.s3_regions import endpoint_in
from etcdmesos.backups.changes import Extent, Segment
from etcdmesos.backups.manifest import Catalogue
from etcdmesos.backups.repository import RepositoryView
from tests.adapters.backups.aws_stand_in import PAGE, aws_stand_in
from tests.adapters.backups.places import CLUSTER, access, send, target_of

pytestmark = pytest.mark.usefixtures("quick_retries")

CLUSTER_ID = "1" * 16


@pytest.fixture
def aws():
    with aws_stand_in() as server:
        yield server


@pytest.fixture
def place(aws):
    bucket = access(f"s3://{uuid.uuid4().hex}", "key:secret", endpoint=aws.endpoint)
    return evolve(bucket, s3_region="us-east-1", reread=lambda: bucket.secrets)


@pytest.mark.parametrize("status", [301, 307, 400])
@pytest.mark.parametrize("first", ["upload", "write", "read"])
def test_the_buckets_region_is_discovered_once_and_reused_by_later_requests(
    aws, place, status, first
):
    """The client is configured for us-east-1, and S3 answers the wrong region with `status`.

    `aws.signatures` has the access key and region of each request.  Only one has the wrong region.
    """
    aws.region = "eu-west-1"
    aws.wrong_region_status = status
    aws.objects[f"{CLUSTER}/old.db"] = b"old"
    for action in (first, "upload", "write", "read"):
        target = target_of(place)
        if action == "upload":
            send(target.prepare_upload("new.db", size=1, seconds=60.0), b"snapshot")
        elif action == "write":
            target.below("new.log").write("1.seg", b"segment")
        else:
            with target.read("old.db", seconds=60.0) as blocks:
                assert b"".join(blocks) == b"old"
    assert sorted(aws.objects.values()) == [b"old", b"segment", b"snapshot"]
    assert aws.signatures.count(("key", "us-east-1")) == 1


def test_a_repeated_region_redirect_fails_with_advice_to_set_the_s3_endpoint(aws, place):
    """S3 redirects even the right region.  The client stops after two requests (`signatures`)."""
    aws.region = "eu-west-1"
    aws.redirects_everything = True
    with pytest.raises(TargetFailed, match=r"region eu-west-1: set .*-backup-s3-endpoint"):
        target_of(place).files()
    assert len(aws.signatures) == 2


def test_a_redirect_to_an_invalid_region_name_fails_the_request(aws, place):
    """The stand-in for S3 answers 301, and names `aws.region` as the bucket's region."""
    aws.region = "not.a.region"
    with pytest.raises(TargetFailed, match="refused with 301"):
        target_of(place).files()


def test_only_standard_aws_endpoints_are_rewritten_for_the_buckets_region():
    for public in ("https://s3.us-east-1.amazonaws.com", "https://s3.amazonaws.com"):
        assert endpoint_in("eu-west-1", public) == "https://s3.eu-west-1.amazonaws.com"
    for other in ("https://s3.us-east-1.example", "https://s3-fips.us-east-1.amazonaws.com"):
        assert endpoint_in("eu-west-1", other) == other


def add_logs(aws, log, backups, kept):
    """Write change logs for that many `backups`, and return each backup's segments.

    `kept` maps a backup's number to its count of segments.  The other logs count as deleted.
    """
    segments = {}
    for number in range(backups):
        at = 1_700_000_000 + 1800 * number
        name = time.strftime("%Y%m%dT%H%M%SZ-0a0b0c0d-g1-e1", time.gmtime(at))
        aws.objects[f"{CLUSTER}/{name}.log/deleted.seg"] = None
        segments[name] = tuple(
            Extent(after=number + 1, last=number + 1, since=at + second, until=at + second + 1)
            for second in range(kept.get(number, 0))
        )
        for extent in segments[name]:
            log.write(name, Segment(cluster_id=CLUSTER_ID, extent=extent))
    aws.signatures.clear()
    return segments


def test_listing_among_many_deleted_change_logs_needs_few_requests_and_misses_nothing(aws, place):
    """A versioned bucket still lists the folders of 2,000 change logs, but only four have files.

    `kept` maps a log's number to its count of files, and one needs more than a page.
    `aws.signatures` has one entry per request.
    """
    log = ChangeLog(target_of(place))
    segments = add_logs(aws, log, 2000, kept={0: 1, 700: PAGE + 1, 701: 2, 1300: 3})
    folders = list(log.folders())
    assert dict(zip(folders, log.listings(folders), strict=True)) == segments
    assert len(aws.signatures) < 40


def test_the_change_log_of_a_lost_backup_is_found_among_many_deleted_change_logs(aws, place):
    """Of 500 listed log folders, only number 495 has a file, which ends at revision 496.

    The catalogue has no backup that points to it.  `aws.signatures` has one entry per request.
    """
    log = ChangeLog(target_of(place))
    add_logs(aws, log, 500, kept={495: 1})
    view = RepositoryView(Catalogue(read_at=0.0), log)
    assert view.log_of_cluster(CLUSTER_ID).end().revision == 496

    # Replace every object with a delete marker.
    aws.objects = dict.fromkeys(aws.objects)
    assert view.log_of_cluster(CLUSTER_ID).end().revision == 0
    assert len(aws.signatures) < 20


def test_listing_falls_back_to_single_folders_if_s3_times_out_on_many_delete_markers(aws, place):
    """S3 answers 504 if a listing must skip more than `max_markers` delete markers.

    Each of the 20 folders has one marker, so at 1 only single folders can be listed, and at 0 none.
    """
    log = ChangeLog(target_of(place))
    segments = add_logs(aws, log, 20, kept={7: 1})
    aws.max_markers = 1
    assert log.listings(list(segments)) == list(segments.values())
    aws.max_markers = 0
    with pytest.raises(TargetFailed, match="504"):
        log.listings(list(segments))
