import { describe, expect, it } from 'vitest';
import { DerError } from '../../../src/lib/encoding/der.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { KmsClientError } from '../../../src/lib/errors/kms-client-error.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { withContext } from '../../../src/lib/errors/with-context.ts';

describe('withContext', () => {
  it('keeps class and code and reads outermost first', () => {
    const inner = new AppraisalError('DEBUG_MODE', 'debug enclave');
    const outer = withContext(withContext(inner, 'Failed to verify'), 'App not allowed');
    expect(outer).toBeInstanceOf(AppraisalError);
    expect(outer).toMatchObject({ code: 'DEBUG_MODE', name: 'AppraisalError' });
    expect(messageChain(outer)).toBe('App not allowed: Failed to verify: debug enclave');
  });

  it('leaves an error alone whose class has a constructor of its own', () => {
    const error = new DerError('truncated');
    expect(withContext(error, 'context')).toBe(error);
  });

  it('keeps what a class knows beside its code', () => {
    const refused = new KmsClientError('KMS_REFUSED', 'no', { kmsCode: 'MEASUREMENT_NOT_FOUND' });
    expect(withContext(refused, 'context')).toMatchObject({
      name: 'KmsClientError',
      code: 'KMS_REFUSED',
      kmsCode: 'MEASUREMENT_NOT_FOUND',
      message: 'context',
      cause: refused,
    });
  });

  it('leaves foreign errors alone', () => {
    const error = new TypeError('x');
    expect(withContext(error, 'context')).toBe(error);
  });
});

const chain = (...messages: string[]): unknown =>
  messages.reduceRight<unknown>((cause, message) => new Error(message, { cause }), undefined);

describe('messageChain', () => {
  it('follows a bounded number of causes and renders non-errors', () => {
    const loop = new ServiceError('INTERNAL_ERROR', 'a');
    Object.defineProperty(loop, 'cause', { value: loop });
    expect(messageChain(loop)).toBe('a');
    expect(messageChain(chain(...Array.from({ length: 20 }, (_, i) => `link ${i}`))).split(': ')).toHaveLength(16);
    expect(messageChain('text')).toBe('text');
  });

  it.each([
    [['no tar', 'no tar'], 'no tar'],
    [['cannot sign: refused', 'refused', 'reset'], 'cannot sign: refused: reset'],
    [['cannot join: refused: reset', 'refused', 'reset'], 'cannot join: refused: reset'],
    [['no answer of the KMS', 'no answer'], 'no answer of the KMS: no answer'],
  ])('says each of %j once', (messages, text) => {
    expect(messageChain(chain(...messages))).toBe(text);
  });

  it('names the failure of each address of a host', () => {
    const cause = new AggregateError([new Error('refused by ::1'), new Error('refused by 127.0.0.1')]);
    expect(messageChain(new Error('no answer', { cause }))).toBe('no answer: refused by ::1, refused by 127.0.0.1');
  });
});
