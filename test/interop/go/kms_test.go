package interop

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connectproto"
	"google.golang.org/protobuf/types/known/emptypb"

	errorsv1 "dstack-node.test/interop/gen/dstack/errors/v1"
	pb "dstack-node.test/interop/gen/dstack/kms/v1"
	"dstack-node.test/interop/gen/dstack/kms/v1/kmsv1connect"
)

func TestKms(t *testing.T) {
	s := loadSystem(t)
	for _, w := range wires {
		kms := func(name string) kmsv1connect.KMSClient {
			return kmsv1connect.NewKMSClient(connectTo(tlsClient(t, s, name, w.http2), s.KmsURL, w.options...))
		}
		anonymous, app, other := kms(""), kms("app"), kms("otherApp")
		check(t, w.name+" KMS.GetMeta without a certificate", func(t *testing.T) { describesKms(t, anonymous, s) })
		check(t, w.name+" KMS.GetKey = GuestAgent.GetKey", func(t *testing.T) {
			equal(t, hex.EncodeToString(keyOf(t, app, s.KeyName)), s.ExpectedKey)
		})
		check(t, w.name+" KMS.GetKey: another application gets another key", func(t *testing.T) {
			if key := keyOf(t, other, s.KeyName); hex.EncodeToString(key) == s.ExpectedKey || len(key) != 32 {
				t.Fatal("the same key, or none")
			}
		})
		check(t, w.name+" KMS.GetAppKey", func(t *testing.T) {
			keys, err := app.GetAppKey(t.Context(), &pb.GetAppKeyRequest{ApiVersion: 1})
			must(t, err)
			equal(t, len(keys.K256Key)+len(keys.DiskCryptKey)+len(keys.EnvCryptKey), 96)
		})
		check(t, w.name+" KMS: UNAUTHORIZED without evidence", func(t *testing.T) {
			refused(t, anonymous, s, connect.CodeUnauthenticated, "UNAUTHORIZED")
		})
		check(t, w.name+" KMS: MEASUREMENT_NOT_FOUND for genuine evidence the policy does not list", func(t *testing.T) {
			refused(t, kms("unlisted"), s, connect.CodePermissionDenied, "MEASUREMENT_NOT_FOUND")
		})
		check(t, w.name+" KMS: KEY_NOT_FOUND for an undeclared name", func(t *testing.T) {
			declared := kms("declared")
			equal(t, len(keyOf(t, declared, "declared-key")), 32)
			refused(t, declared, s, connect.CodeNotFound, "KEY_NOT_FOUND")
		})
		check(t, w.name+" KMS: INTERNAL_ERROR while its entry of the policy is malformed, and no longer", func(t *testing.T) {
			withMalformedEntries(t, s.PolicyFile, func() { refused(t, app, s, connect.CodeInternal, "INTERNAL_ERROR") })
			equal(t, hex.EncodeToString(keyOf(t, app, s.KeyName)), s.ExpectedKey)
		})
	}
}

func describesKms(t *testing.T, kms kmsv1connect.KMSClient, s system) {
	meta, err := kms.GetMeta(t.Context(), &emptypb.Empty{})
	must(t, err)
	equal(t, hex.EncodeToString(meta.K256Pubkey), s.KmsRootPublicKey)
	ca, err := os.ReadFile(s.KmsCa)
	must(t, err)
	equal(t, strings.TrimSpace(meta.CaCert), strings.TrimSpace(string(ca)))
}

func keyOf(t *testing.T, kms kmsv1connect.KMSClient, name string) []byte {
	t.Helper()
	answer, err := kms.GetKey(t.Context(), &pb.GetKeyRequest{Name: name})
	must(t, err)
	return answer.Key
}

func refused(t *testing.T, kms kmsv1connect.KMSClient, s system, code connect.Code, ours string) {
	t.Helper()
	_, err := kms.GetKey(t.Context(), &pb.GetKeyRequest{Name: s.KeyName})
	refusedWith(t, err, code, ours)
}

// refusedWith checks for an error of this code, with this project's code in its only detail.
func refusedWith(t *testing.T, err error, code connect.Code, ours string) {
	t.Helper()
	refusal, is := errors.AsType[*connect.Error](err)
	if !is {
		t.Fatalf("got %v, want a refusal with %s", err, ours)
	}
	equal(t, refusal.Code(), code)
	equal(t, len(refusal.Details()), 1)
	value, err := connectproto.UnmarshalErrorDetail(refusal.Details()[0])
	must(t, err)
	detail, is := value.(*errorsv1.ErrorDetail)
	if !is {
		t.Fatalf("the detail is a %T", value)
	}
	equal(t, detail.Code, ours)
}

func withMalformedEntries(t *testing.T, path string, run func()) {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	// Runs even if a check in run ends the test.
	defer func() { must(t, os.WriteFile(path, content, 0o600)) }()
	must(t, os.WriteFile(path, bytes.ReplaceAll(content, []byte("composeHashes"), []byte("composeHashs")), 0o600))
	run()
}
