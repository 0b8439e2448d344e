// No call succeeds without the evidence, or the challenge in it, that was asked for.
import { describe, expect, it } from 'vitest';
import { call, onSocket, type RunningAgent, startAgent } from '../../support/running-agent.ts';

const on = (machine: string, compose = {}) =>
  startAgent({ compose }, { default: { core: { simulator: { machine } } } });
const onTappd = ({ directory }: RunningAgent, method: string, body: object) =>
  call(directory.tappdSock, `http://localhost/prpc/Tappd.${method}`, body);

function outside({ listeners }: RunningAgent, path: string, body: object | null = null) {
  const { port } = (listeners.external?.address ?? {}) as { port: number };
  return call(null, `http://127.0.0.1:${port}${path}`, body);
}

describe.each(['sev-snp', 'nitro-enclave', 'nitro-tpm'])('without TDX, on %s', (machine) => {
  it("Tappd's quote calls fail and name Attest", async () => {
    const running = await on(machine);
    for (const method of ['TdxQuote', 'RawQuote'])
      expect(await onTappd(running, method, { report_data: '00'.repeat(64) })).toMatchObject({
        status: 400,
        json: { code: 'UNSUPPORTED_PLATFORM', error: expect.stringContaining('use Attest on dstack.sock') },
      });
  });

  it('the calls that have room for other evidence give that, and no registers', async () => {
    const running = await on(machine);
    for (const { json } of [
      await onSocket(running, '/GetQuote', {}),
      await outside(running, '/prpc/GetAttestationForAppKey', { algorithm: 'ed25519' }),
    ]) {
      expect(Object.keys(json)).toEqual(['quote', 'event_log', 'report_data', 'vm_config', 'attestation']);
      expect(json['attestation']).toMatch(/^[0-9a-f]{1000}/);
    }
  });
});

it.each([
  ['tdx', 'quote'],
  ['nitro-enclave', 'document'],
  ['sev-snp', 'code'],
  ['nitro-tpm', 'code'],
])('with private measurements on %s, the public gets a %s', async (machine, field) => {
  const running = await on(machine, { public_tcbinfo: false });
  for (const path of ['/attestation', '/attestation?challenge=12', '/prpc/GetEvidence'])
    expect((await outside(running, path)).json[field]).toMatch(field === 'code' ? /^UNAUTHORIZED$/ : /.{1000}/);
});

it('a demand that a call does not read is refused, also beside one that it reads', async () => {
  const [tdx, nitro] = [await on('tdx'), await on('nitro-enclave')];
  const calls = [
    ...['nonce', 'report_data', 'reportData', 'user_data', 'NONCE', 'nonce[]'].flatMap((name) => [
      () => outside(tdx, `/attestation?${name}=1234`),
      () => outside(tdx, `/attestation?challenge=12&${name}=1234`),
      () => outside(tdx, '/prpc/GetEvidence', { [name]: '1234' }),
    ]),
    () => outside(tdx, '/dstack.guestagent.v1.Worker/GetEvidence', { nonce: 'EjQ=' }),
    () => outside(tdx, '/prpc/GetEvidence?nonce=1234'),
    () => outside(tdx, '/prpc/GetEvidence?challenge=1234', {}),
    () => outside(tdx, '/prpc/GetAttestationForAppKey', { algorithm: 'ed25519', challenge: '12' }),
    () => onSocket(tdx, '/GetQuote?report_data=12&nonce=34'),
    () => onSocket(tdx, '/GetQuote?report_data=12&nonce=34&encoding=hex'),
    () => onSocket(tdx, '/GetQuote?nonce=34', { report_data: '12' }),
    ...['/GetQuote', '/Attest', '/v1/Attest'].map(
      (path) => () => onSocket(tdx, path, { report_data: '12', nonce: '34' }),
    ),
    () => onSocket(nitro, '/Attest', { report_data: '12', public_key: '34' }),
    () => onSocket(tdx, '/GetQuote', { report_data: '', reportData: '34' }),
    () => onSocket(tdx, '/GetQuote?reportData=34&report_data='),
    () => onSocket(tdx, '/GetQuote?reportData=34&report_data=12'),
    () => outside(tdx, '/attestation?challenge%20=12'),
    () => onSocket(tdx, '/GpuInfo', { nonce: '34' }),
    () => onTappd(tdx, 'TdxQuote', { report_data: '12', challenge: '34' }),
    () => onSocket(nitro, '/GetAttestation?user_data=12&challenge=34'),
    () => onSocket(nitro, '/GetAttestation', { user_data: '12', report_data: '34' }),
  ];
  for (const each of calls)
    expect((await each()).json, String(each)).toMatchObject({ code: expect.stringMatching(/^INVALID_ARGUMENT$/i) });
  expect((await outside(tdx, '/attestation?nonce=1234')).json['error']).toContain('takes challenge');
});

it('other unknown names still pass', async () => {
  const running = await on('tdx');
  expect((await outside(running, '/attestation?utm_source=mail')).json).toMatchObject({ fresh: false });
  expect((await onSocket(running, '/GetQuote', { report_data: '12', later: 1 })).json).toHaveProperty('quote');
});

it('an empty or repeated demand asks for nothing more, and passes', async () => {
  const running = await on('tdx');
  const answers = [
    await outside(running, '/attestation?nonce='),
    await outside(running, '/attestation?nonce=0x'),
    await outside(running, `/attestation?challenge=${'12'.repeat(32)}&nonce=${'12'.repeat(32)}`),
    await onSocket(running, '/GetQuote?report_data=12&nonce=12&encoding=hex'),
    await onSocket(running, '/GetQuote?report_data=12&nonce=12&encoding=base64'),
    await onSocket(running, '/GetQuote?nonce=12', { report_data: '12' }),
    await onSocket(running, '/GetQuote', { report_data: '12', nonce: '12' }),
    await onSocket(running, '/dstack.guestagent.v1.GuestAgent/GetQuote', { reportData: 'Eg==', nonce: 'Eg==' }),
    await onSocket(running, '/GetQuote?report_data=12&nonce=&encoding=base64'),
    await onSocket(running, '/GetQuote?report_data=12&nonce=&encoding=hex'),
    await onSocket(running, '/GetQuote?nonce=', { report_data: '12' }),
  ];
  for (const nonce of [null, '', '0x'])
    answers.push(
      await onSocket(running, '/GetQuote', { report_data: '12', nonce }),
      await onSocket(running, '/dstack.guestagent.v1.GuestAgent/GetQuote', { reportData: 'Eg==', nonce }),
      await onSocket(running, '/GpuInfo', { nonce }),
    );
  expect(answers.map(({ status }) => status)).toEqual(answers.map(() => 200));
});
