import { X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { startMachine, verify } from '../../support/cli/machines.ts';
import { call, clock } from '../../support/running-agent.ts';

it('the certificate around evidence must be unchanged and valid', async () => {
  const machine = await startMachine('tdx');
  const { path, dstackSock } = machine.agent.directory;
  const now = Math.floor(clock());
  const request = { subject: 'good.example', usage_ra_tls: true, not_before: now - 10, not_after: now + 60 };
  const { json } = await call(dstackSock, 'http://localhost/GetTlsKey', request);
  const [leaf = '', ...issuers] = json['certificate_chain'] as string[];
  const judge = async (chain: readonly string[], at = now): Promise<string> => {
    writeFileSync(join(path, 'chain.pem'), chain.join(''));
    const { status, lines } = await verify(machine, join(path, 'chain.pem'), { at: String(at) });
    return `${status} ${lines.join('\n')}`;
  };
  const renamed = Buffer.from(new X509Certificate(leaf).raw);
  renamed.write('evil', renamed.indexOf('good.example'));

  expect(await judge([leaf, ...issuers])).toMatch(/^0 [^]*passed +certificate/);
  expect(await judge([certificatePem(renamed), ...issuers])).toMatch(/^1 REFUSED CERTIFICATE_SIGNATURE_INVALID/);
  expect(await judge([leaf, ...issuers], now + 61)).toMatch(/^1 REFUSED CERTIFICATE_EXPIRED/);
  expect(await judge([leaf], now - 11)).toMatch(/^1 REFUSED CERTIFICATE_NOT_YET_VALID/);
  expect(await judge([leaf])).toMatch(/^0 [^]*not checked +certificate .*without its issuer/);
});
