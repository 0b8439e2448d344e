import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { checkPeer } from '../../sdk/typescript/src/peer-check.ts';
import { readSvid } from '../../sdk/typescript/src/svid.ts';
import { newSvid, ORDERS, PAYMENTS } from '../support/sdk/svid-agent.ts';

it('refuses a certificate that names our CA but lacks its signature, whatever TLS has accepted', () => {
  const own = readSvid({ svids: [newSvid(PAYMENTS).fields] });
  const der = Buffer.from(newSvid(ORDERS).fields.x509Svid, 'base64');
  expect(checkPeer(der, new Set([ORDERS]), own)).toMatchObject({ appId: ORDERS });
  der.writeUInt8(der.readUInt8(der.length - 1) ^ 1, der.length - 1);
  expect(own.authorities.some((ca) => new X509Certificate(der).checkIssued(ca))).toBe(true);
  expect(checkPeer(der, new Set([ORDERS]), own)).toMatchObject({ code: 'PEER_REFUSED' });
});
