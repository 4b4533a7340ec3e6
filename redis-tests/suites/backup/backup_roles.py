"""S3 with an AWS role: web identities and EKS Pod Identity. Every run has all its endpoints on loopback."""

import shutil
import ssl

from testbed.backup.backup_tools import Tool, attempt, succeed
from testbed.backup.role_provider import HIDDEN, ROLE, role_provider
from testbed.backup.s3_commands import PLACE, archive_command, backup_command, wait_archived
from testbed.backup.s3_stand_in import CREDENTIALS, KEY, SECRET
from testbed.harness import free_port
from testbed.marks import quick


def requests_of(context, provider, variables, **more):
    provider.requests.clear()
    succeed(context, "list", PLACE, **variables | more)
    return provider.requests


def error_of(context, variables, **more):
    error = attempt(context, "list", PLACE, **variables | more)["error"]
    assert HIDDEN not in error
    return error


@quick
def test_the_order_of_sources(context):
    with role_provider() as provider:
        profile = provider.token_file.with_name("credentials")
        profile.write_text(f"[default]\naws_access_key_id={KEY}\naws_secret_access_key={SECRET}\n")
        file = {"AWS_SHARED_CREDENTIALS_FILE": str(profile)}
        form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE,
                "RoleSessionName": "capstan-admin", "WebIdentityToken": provider.token}
        assert requests_of(context, provider, provider.web | CREDENTIALS) == []
        assert requests_of(context, provider, provider.web | file) == []
        assert requests_of(context, provider, provider.web) == [form]
        assert requests_of(context, provider, provider.web, AWS_ROLE_SESSION_NAME="a+b")[0]["RoleSessionName"] == "a+b"
        assert requests_of(context, provider, provider.pod | file) == []
        for variables, token in ((provider.pod, "overridden"), (provider.endpoints, provider.token)):
            sent = requests_of(context, provider, variables, AWS_CONTAINER_AUTHORIZATION_TOKEN=token)
            assert sent == [{"Authorization": provider.token}]


def test_the_agent_is_not_asked_through_a_proxy(context):
    with role_provider() as provider:
        provider.fault = 403, "asked directly"
        assert "asked directly" in error_of(context, provider.pod, http_proxy=f"http://127.0.0.1:{free_port()}")


def test_errors_name_the_cause_and_no_secret(context):
    with role_provider() as provider:
        assert "AWS_ROLE_ARN is not set" in error_of(context, provider.web, AWS_ROLE_ARN="")
        for variables, source in ((provider.web, "AWS_WEB_IDENTITY_TOKEN_FILE"), (provider.pod, "FULL_URI")):
            for token, cause in (("", "token is empty"), (HIDDEN + "\nb", "control character"),
                                 (HIDDEN, source + ": HTTP 403 AccessDenied")):
                provider.token_file.write_text(token)
                assert cause in error_of(context, variables)
            for provider.fault, cause in (((200, '{"Token": "' + HIDDEN), "the reply lacks"), ((302, HIDDEN), "302")):
                assert cause in error_of(context, variables)
            provider.fault = None
            provider.token_file.unlink()
            assert f"cannot open {provider.token_file}" in error_of(context, variables)


def test_https_follows_the_ca_bundle(context):
    context.require_deep()
    ours, tls = context.authority("ours"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*ours.issue("sts"))
    with role_provider(tls) as provider:
        provider.lifetime_s = 1
        bundle = shutil.copy(ours.certificate, provider.token_file.parent)
        with Tool(context, *archive_command(context.server()), **provider.web, AWS_CA_BUNDLE=bundle) as archiver:
            archiver.wait_for(lambda: "is complete" in archiver.log(), "the first backup ends")
            shutil.copy(context.authority("foreign").certificate, bundle)
            archiver.wait_for(lambda: f"(AWS_CA_BUNDLE is {bundle})" in archiver.log(), "the file is named")
            provider.requests.clear()
            shutil.copy(ours.certificate, bundle)
            archiver.wait_for(lambda: provider.requests, "STS is trusted again")


def test_a_first_request_is_repeated(context):
    with role_provider() as provider:
        provider.fault = 400, "<Code>Throttling</Code>"
        with Tool(context, "list", PLACE, **provider.web) as tool:
            tool.wait_for(lambda: provider.requests, "a request fails")
            provider.fault = None
            assert tool.report()["ok"]


def test_credentials_that_s3_finds_expired_are_replaced(context):
    with role_provider() as provider:
        logins = provider.bucket.logins
        provider.bucket.before = lambda *_: logins.update({"role-1": logins["role-1"]._replace(expires_s=0)})
        succeed(context, *backup_command(context.server()), **provider.pod)
        assert len(provider.requests) == 2


def follow_rotation(context, provider, variables):
    provider.lifetime_s = 0.6
    with Tool(context, *archive_command(context.server()), **variables) as archiver:
        archiver.wait_for(lambda: "is complete" in archiver.log(), "the first backup ends")
        provider.rotate(HIDDEN + "2")
        archiver.wait_for(lambda: provider.token in provider.requests[-1].values(), "the new token is used")
        assert archiver.stop()["ok"] and HIDDEN not in archiver.log()


def test_a_web_identity_is_renewed_with_the_new_token(context):
    with role_provider() as provider:
        follow_rotation(context, provider, provider.web)


def test_a_pod_identity_is_renewed_with_the_new_token(context):
    with role_provider() as provider:
        follow_rotation(context, provider, provider.pod)


def test_the_archiver_outlasts_an_outage_of_the_provider(context):
    context.require_deep()
    with role_provider() as provider:
        provider.lifetime_s, keys = 10, provider.endpoints | CREDENTIALS
        with Tool(context, *archive_command(context.server()), **provider.pod) as archiver:
            wait_archived(context, archiver, keys)
            provider.fault = 503, "busy"
            archiver.wait_for(lambda: "503 busy; the previous ones are still valid" in archiver.log(), "a warning")
            wait_archived(context, archiver, keys)
            provider.fault = 200, HIDDEN * 20_000
            archiver.wait_for(lambda: "waiting for the location" in archiver.log(), "the credentials expire")
            assert "the reply is too large" in archiver.log()
            provider.fault = None
            wait_archived(context, archiver, keys)
            assert archiver.stop()["ok"] and HIDDEN not in archiver.log()


def test_a_wrong_clock_is_named(context):
    context.require_deep()
    with role_provider() as provider:
        provider.lifetime_s = -60
        assert "check this machine's clock" in error_of(context, provider.web)
