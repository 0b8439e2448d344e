export interface Area {
  /** The code that is changed. */
  readonly sources: readonly string[];
  /** The quickest first. A mutant is switched on in the test's own thread, so tests of commands cannot notice it. */
  readonly tests: readonly string[];
}

export const AREAS: Readonly<Record<string, Area>> = {
  verdict: {
    sources: ['src/attestation/verdict/*.ts'],
    tests: [
      'test/attestation/verdict/{certificate,challenge,request,rows,strict}.test.ts',
      'test/attestation/verdict/judge-*.test.ts',
      'test/attestation/verdict/*.test.ts',
      'test/attestation/{dcap/components-behind,nitro/nitro-tpm,sev-snp/relying-party}.test.ts',
    ],
  },
  appraisal: {
    sources: ['src/attestation/appraisal/*.ts'],
    tests: [
      'test/attestation/appraisal/*.test.ts',
      'test/attestation/verdict/judge-{answer,evidence,parts}.test.ts',
      'test/attestation/{dcap/components-behind,dcap/tcb-rules,nitro/nitro-tpm,sev-snp/relying-party}.test.ts',
      'test/kms/{nitro-device-id,tcb-forecast,verify-image}.test.ts',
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
  weaknesses: { sources: ['src/**/*weakness*.ts'], tests: ['test/app/weaknesses.test.ts'] },
};
