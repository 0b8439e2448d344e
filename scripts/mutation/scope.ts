export interface Area {
  /** The code that is changed. */
  readonly sources: readonly string[];
  /** The quickest first. A mutant is switched on in the test's own thread, so tests of commands cannot notice it. */
  readonly tests: readonly string[];
}

/** These decide who gets a key. Each mutant that no test notices needs a reason in `reasons/`. */
export const KEY_AREAS: Readonly<Record<string, Area>> = {
  admission: {
    sources: [
      'src/kms/admission/{admit,caller-boot-info,gpu-boot-record,launch-ticket}.ts',
      'src/kms/authorization/{denial,release-gate,snp-minimum}.ts',
      'src/kms/{self/own-verdict,self/self-authorization,admission/session-binding}.ts',
      'src/http/caller/identify-caller.ts',
      'src/attestation/ra-tls/{sent-evidence,session}.ts',
      'src/attestation/evidence/{boot-info,same-machine}.ts',
    ],
    tests: [
      'test/attestation/evidence/{boot-info,same-machine}.test.ts',
      'test/kms/{admission/admit-request,authorization/snp-minimum}.test.ts',
      'test/http/caller/identify-caller.test.ts',
      'test/attestation/ra-tls/sent-evidence.test.ts',
      'test/kms/{authorization/release-gate,self/self-authorization}.test.ts',
      'test/kms/{admission/admit,self/own-verdict,admission/session-binding}.test.ts',
    ],
  },
  proof: {
    sources: [
      'src/kms/admission/check-proof.ts',
      'src/attestation/evidence/ordered.ts',
      'src/attester/ordered-evidence.ts',
      'src/lib/crypto/key-proof.ts',
      'src/client/prove.ts',
      'src/guest-agent/provisioning/{end-boot,proof-key-file}.ts',
    ],
    tests: [
      'test/kms/keys/specified-vectors.test.ts',
      'test/client/prove.test.ts',
      'test/kms/admission/check-proof.test.ts',
      'test/guest-agent/provisioning/{end-boot,proof-key-file}.test.ts',
    ],
  },
  'image checks': {
    sources: [
      'src/kms/admission/{verify-image,seen-images}.ts',
      'src/attestation/appraisal/{image,gcp-image,known-images}.ts',
      'src/attestation/launch/{tdx,snp,nitro-tpm}-launch.ts',
      'src/attestation/launch/{gcp-kernel,published-document,command-line}.ts',
    ],
    tests: [
      'test/attestation/launch/{checksum-file,command-line,gcp-kernel}.test.ts',
      'test/attestation/appraisal/{gcp-image,image}.test.ts',
      'test/kms/admission/verify-image.test.ts',
      'test/attestation/launch/{snp-launch,tdx-image-source}.test.ts',
    ],
  },
  release: {
    sources: [
      'src/kms/release/{release-app-key,release-named-key,release-kms-keys,release-log}.ts',
      'src/kms/{release/handover,release/sign-certificate,release/certificate-names,keys/derive-app-keys}.ts',
      'src/kms/identity/{admit-identity,challenge,issue-svid,issue-jwt-svid}.ts',
      'src/kms/backup/create-backup.ts',
    ],
    tests: [
      'test/kms/release/{certificate-names,handover,key-name}.test.ts',
      'test/kms/identity/trust-domain.test.ts',
      'test/kms/release/{release-kms-keys,releasing-steps}.test.ts',
      'test/kms/backup/create-backup.test.ts',
      'test/kms/{keys/derive-app-keys,release/release-app-key,release/sign-certificate}.test.ts',
    ],
  },
  epochs: {
    sources: [
      'src/kms/epochs/{grant-epochs,pinned-epoch,boot-state,own-application,gateway-chains,shown-roots}.ts',
      'src/kms/epochs/{compromised-keys,replayed-evidence}.ts',
      'src/kms/keys/leak-mark.ts',
      'src/kms/epochs/{release-policy,epoch-guard,rollbacks,app-leak,served-epochs}.ts',
    ],
    tests: [
      'test/kms/epochs/{app-leak,pinned-epoch,rollbacks,served-changes,served-epochs}.test.ts',
      'test/kms/epochs/{default-root,compromised-keys,own-application}.test.ts',
      'test/kms/epochs/{gateway-chains,shown-roots}.test.ts',
      'test/kms/epochs/{epoch-guard,live-keyring,recorded-leaks}.test.ts',
    ],
  },
  'policy decisions': {
    sources: [
      'src/kms/policy/file/{file-policy,file-epochs,*-denial-reasons,identity-names}.ts',
      'src/kms/policy/webhook/{webhook-policy,webhook-calls,webhook-exchange,webhook-generation,file-calls}.ts',
      'src/kms/policy/chain/{verdict,requests,quorum,round,voter}.ts',
      'src/cli/chain/newest-view.ts',
      'src/kms/config/{chain-rules,sev-snp-rules}.ts',
      'src/onboard/first-root.ts',
      'src/cli/policy/enclave-images.ts',
    ],
    tests: [
      'test/kms/policy/file/{app-platforms,file-decisions,gpu-denial-reasons,identity-names}.test.ts',
      'test/kms/config/{chain-rules,sev-snp-rules}.test.ts',
      'test/kms/policy/chain/{quorum-order,requests,round,verdict,voter}.test.ts',
      'test/kms/policy/webhook/{default-platforms,service-changes,webhook-decisions}.test.ts',
      'test/kms/policy/sign-of-root.test.ts',
      'test/cli/policy-enclave-images.test.ts',
      'test/kms/policy/chain/chain.test.ts',
    ],
  },
  'trust anchors': {
    sources: [
      'src/client/{kms-anchors,kms-client,kms-server-trust,kms-session,pinned-call,ra-tls-connect,root-pin}.ts',
      'src/guest-agent/provisioning/{key-source,launch-binding}.ts',
    ],
    tests: [
      'test/guest-agent/provisioning/{key-source,launch-binding}.test.ts',
      'test/client/{anchor-checks,client-handshake,client-trust}.test.ts',
    ],
  },
};

/** Tests must notice a share of the mutants of these areas together. */
export const SCORED_AREAS: Readonly<Record<string, Area>> = {
  verdict: {
    sources: ['src/attestation/verdict/*.ts'],
    tests: [
      'test/attestation/verdict/{certificate,challenge,demands,kms,request,rows}.test.ts',
      'test/attestation/verdict/judge-*.test.ts',
      'test/attestation/verdict/*.test.ts',
      'test/cli/verify/{site,ingress}.test.ts',
      'test/attestation/{dcap/components-behind,nitro/nitro-tpm,sev-snp/relying-party}.test.ts',
    ],
  },
  appraisal: {
    sources: ['src/attestation/appraisal/!(image|gcp-image|known-images).ts'],
    tests: [
      'test/attestation/appraisal/*.test.ts',
      'test/attestation/verdict/judge-{answer,evidence,parts}.test.ts',
      'test/attestation/{dcap/components-behind,dcap/tcb-rules,nitro/nitro-tpm,sev-snp/relying-party}.test.ts',
      'test/kms/{admission/nitro-device-id,health/tcb-forecast,admission/verify-image}.test.ts',
    ],
  },
  "Verifier's decisions": {
    sources: ['src/verifier/{judge,upstream-verdict}.ts', 'src/verifier/handlers/{upstream-verify,verify-*}.ts'],
    tests: ['test/verifier/handlers/*.test.ts', 'test/verifier/judge.test.ts'],
  },
  "Verifier's routes": {
    sources: ['src/verifier/handlers/verifier.ts'],
    tests: ['test/app/verifier/{upstream-verify,verify}.test.ts'],
  },
  replacement: {
    sources: ['src/cli/kms/check/{lockouts,past-releases}.ts', 'src/cli/shared/fleet-file/migration.ts'],
    tests: ['test/cli/kms/lockouts.test.ts', 'test/cli/shared/fleet-file/migration.test.ts'],
  },
  'time and older collateral': {
    sources: ['src/verifier/collateral/{newest-*,verification-clock,certificate-validity}.ts'],
    tests: [
      'test/verifier/collateral/{newest-*,verification-clock,certificate-validity,collateral-cache}.test.ts',
      'test/app/wrong-clock.test.ts',
    ],
  },
  "Intel's revocations": {
    sources: ['src/verifier/collateral/revocations.ts'],
    tests: ['test/{verifier,cli}/collateral/revocations.test.ts'],
  },
  'safe settings': {
    sources: ['src/**/config/{weak-choices,unsafe-settings,debugging,sockets-config,trusted-hardware}.ts'],
    tests: ['test/app/safe-settings.test.ts'],
  },
};
