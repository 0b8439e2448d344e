import { describe, expect, it } from 'vitest';
import { octetString } from '../../../../src/lib/encoding/der-write.ts';
import { encodeAppInfo } from '../../../../src/lib/x509/app-info-extension.ts';
import { hex, toHex } from '../../../support/bytes.ts';
import { certificateOf } from '../../../support/x509/recorded-kms.ts';
import { recordedSignCerts } from '../../../support/x509/recorded-sign-certs.ts';
import { readAppInfo } from '../../../support/x509/app-extensions.ts';

describe('app info', () => {
  it('in a certificate an existing KMS issued reads, and writes back to the same bytes', () => {
    const leaf = certificateOf(
      recordedSignCerts.find((call) => call.case === 'sign cert: all')?.answer.certificate_chain?.[0] ?? '',
    );
    const info = readAppInfo(leaf);
    expect(info).not.toBeNull();
    if (info === null) return;
    expect(toHex(info.appId)).toBe('5bb4ff9a3837357f19dc176407a5709c62eb6c56');
    expect(toHex(info.deviceId)).toBe('e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855');
    expect(toHex(octetString(encodeAppInfo(info)))).toBe(
      toHex(leaf.extensions.get('1.3.6.1.4.1.62397.1.9')?.value ?? hex('')),
    );
  });
});
