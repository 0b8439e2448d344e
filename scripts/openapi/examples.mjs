// One request for each method with fields, by procedure. test/app/openapi.test.ts sends them all to running services.
const REPORT_DATA = '1234deadbeef';
const CERTIFICATE = { subject: 'app.example', alt_names: ['app.example'], usage_server_auth: true };
const PUBLIC_KEY = '02c53a10a891f3c5d599539056edcfa080555ac975cae78e59b5d519dcdaf03389';

export const EXAMPLES = {
  'dstack.guest.v1.DstackGuest/IssueCert': CERTIFICATE,
  'dstack.guest.v1.DstackGuest/GetKey': { domain: 'my-api-key', algorithm: 'secp256k1' },
  'dstack.guest.v1.DstackGuest/Attest': { report_data: REPORT_DATA },
  'dstack.guest.v1.DstackGuest/AttestGpu': { nonce: '00'.repeat(32) },
  'dstack.guestagent.v1.GuestAgent/GetTlsKey': CERTIFICATE,
  'dstack.guestagent.v1.GuestAgent/GetKey': { path: 'my-api-key' },
  'dstack.guestagent.v1.GuestAgent/GetQuote': { report_data: REPORT_DATA },
  'dstack.guestagent.v1.GuestAgent/GetAttestation': { user_data: REPORT_DATA },
  'dstack.guestagent.v1.GuestAgent/Attest': { report_data: REPORT_DATA },
  'dstack.guestagent.v1.GuestAgent/EmitEvent': { event: 'migrated', payload: '01' },
  'dstack.guestagent.v1.GuestAgent/Sign': { algorithm: 'ed25519', data: '68656c6c6f' },
  'dstack.guestagent.v1.GuestAgent/Verify': {
    algorithm: 'secp256k1',
    data: '68656c6c6f',
    signature: '01'.repeat(64),
    public_key: PUBLIC_KEY,
  },
  'dstack.guestagent.v1.Tappd/DeriveKey': { path: 'my-server', subject: 'app.example' },
  'dstack.guestagent.v1.Tappd/DeriveK256Key': { path: 'my-api-key' },
  'dstack.guestagent.v1.Tappd/TdxQuote': { report_data: REPORT_DATA },
  'dstack.guestagent.v1.Tappd/RawQuote': { report_data: '00'.repeat(64) },
  'dstack.guestagent.v1.Worker/GetAttestationForAppKey': { algorithm: 'ed25519' },
  'dstack.kms.v1.KMS/GetKey': { name: 'my-api-key' },
  'dstack.kms.v1.KMS/GetAppKey': { api_version: 1, vm_config: '' },
  'dstack.kms.v1.KMS/GetKmsKey': { vm_config: '', launch_ticket: '' },
  'dstack.kms.v1.KMS/GetAppEnvEncryptPubKey': { app_id: '11'.repeat(20) },
  'dstack.kms.v1.KMS/GetSealedEnvPubKey': { app_id: '11'.repeat(20) },
  'dstack.kms.v1.KMS/SignCert': { api_version: 2, csr: '', signature: '', vm_config: '' },
  'dstack.kms.v1.KMS/IssueSvid': { public_key: '', challenge: '', attestation: '', signature: '' },
  'dstack.kms.v1.KMS/GetSessionEvidence': { nonce: '00'.repeat(32) },
  'dstack.kms.v1.KMS/BindSession': { attestation: '' },
  'dstack.kms.v1.Admin/ClearImageCache': { image_hash: '00'.repeat(32), config_hash: '' },
  'dstack.kms.v1.Admin/Drain': { undo: false },
  'dstack.kms.v1.Admin/SetHandoverWindow': { seconds: 600 },
  'dstack.kms.v1.Onboard/Bootstrap': { domain: 'kms.example.com' },
  'dstack.kms.v1.Onboard/GetRestoreKey': { challenge: '00'.repeat(32) },
  'dstack.kms.v1.Onboard/SubmitShare': { backup: '', encrypted_share: '' },
  'dstack.kms.v1.Onboard/Onboard': {
    source_url: 'https://kms-a.example.com:8000',
    domain: 'kms-b.example.com',
    expected_k256_pubkey: PUBLIC_KEY,
  },
};
