import type { DescService } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.ts';
import { type KmsDependencies, kmsService } from '../../../src/kms/handlers/kms.ts';
import { RELEASING_METHODS } from '../../../src/kms/release/release-log.ts';
import { type OnboardDependencies, onboardService } from '../../../src/onboard/handlers/onboard.ts';

const methods = (service: DescService): string[] =>
  service.methods.map((method) => `${service.typeName}/${method.name}`);
const named = (names: readonly string[]): string[] => names.map((name) => `dstack.kms.v1.KMS/${name}`);

describe('the KMS', () => {
  const { access, releasing } = kmsService({} as KmsDependencies, { text: () => '' });

  it('has a rule for every method of the proto and for its URLs', () => {
    expect([...access.keys()].sort()).toEqual([...methods(KMS), 'plain/health', 'plain/metrics', 'plain/ready'].sort());
  });

  it('lets nobody without evidence at a key or a session', () => {
    const keys = Object.entries(RELEASING_METHODS).filter(([, operation]) => operation !== 'app_get_cert');
    for (const procedure of named([...keys.map(([name]) => name), 'BindSession', 'GetSessionChallenge']))
      expect(access.get(procedure)?.kind, procedure).toBe('attested');
  });

  it('counts as attestation requests what gives away keys and certificates', () => {
    expect([...releasing].sort()).toEqual(named(Object.keys(RELEASING_METHODS)).sort());
  });
});

describe('Onboard', () => {
  it('has a rule for every method of the proto and for its URLs', () => {
    const { bindings, access } = onboardService({ info: { siteName: '' } } as OnboardDependencies);
    expect([...access.keys()].sort()).toEqual(
      [...methods(Onboard), 'plain/finish', 'plain/health', 'plain/ready'].sort(),
    );
    expect(bindings).toHaveLength(Onboard.methods.length);
  });
});
