import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { svidReportData } from '../../../src/lib/crypto/svid-report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { issueSvid } from '../../../src/kms/identity/issue-svid.ts';
import { TrustDomain } from '../../../src/kms/identity/trust-domain.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { NOW } from '../../support/development-kms.ts';
import { app, rulesOf, tdx, verifierOf } from '../../support/kms/callers.ts';
import { keys } from '../../support/kms/root-keys.ts';

it.each([
  [-100, -160],
  [100, -60],
])(
  'with a challenge of second %i, an SVID is valid from second %i, and recorded with its names',
  async (made, from) => {
    const [machine, keyring, key] = [tdx(), new Keyring([keys], 0), keys.rpcKey];
    const trustDomain = new TrustDomain({
      issuer: null,
      tokenLifetime: 300,
      trustDomain: 'fleet.test',
      svidLifetime: 3600,
    });
    const { challenge } = trustDomain.bundle(keyring, NOW + made);
    const reportData = svidReportData(key.spki, challenge);
    const attestation = encodeAttestation(await machine.attest(reportData));
    const caller = { vmConfig: '', launchTicket: '', boundMachine: null, sender: '', peer: '' };
    const recorded: Release[] = [];
    await issueSvid(
      { ...caller, publicKey: key.spki, challenge, attestation, signature: key.sign(reportData) },
      {
        self: NO_SELF_AUTHORIZATION,
        verifier: verifierOf(machine),
        rules: rulesOf({}).rules,
        keyring,
        trustDomain,
        registry: () => undefined,
        clock: () => NOW,
        random: randomBytes,
        releases: { append: async (release) => void recorded.push(release) },
      },
    );
    expect(recorded[0]?.certificate).toMatchObject({
      names: [`spiffe://fleet.test/app/${hex(app.appId)}`, `${hex(app.appId)}.app.fleet.test`],
      usages: ['serverAuth', 'clientAuth'],
      validity: { notBefore: NOW + from, notAfter: NOW + 3600 },
    });
  },
);
