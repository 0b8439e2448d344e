import { describe, expect, it } from 'vitest';
import { AppraisalError } from '../../src/lib/errors/appraisal-error.ts';
import { CollateralError } from '../../src/lib/errors/collateral-error.ts';
import { EvidenceSourceError } from '../../src/lib/errors/evidence-source-error.ts';
import { PolicyError } from '../../src/lib/errors/policy-error.ts';
import { ServiceError } from '../../src/lib/errors/service-error.ts';
import type { ServiceCode } from '../../src/lib/errors/service-error.ts';
import { VerificationError } from '../../src/lib/errors/verification-error.ts';
import { withContext } from '../../src/lib/errors/with-context.ts';
import { type ConnectCode, INTERNAL_ERROR_TEXT, toWireError } from '../../src/http/error-map.ts';

const CODES: readonly (readonly [ServiceCode, ConnectCode, number])[] = [
  ['UNAUTHORIZED', 'unauthenticated', 401],
  ['MEASUREMENT_NOT_FOUND', 'permission_denied', 403],
  ['KEY_NOT_FOUND', 'not_found', 404],
  ['INTERNAL_ERROR', 'internal', 500],
  ['INVALID_ARGUMENT', 'invalid_argument', 400],
  ['UNSUPPORTED_PLATFORM', 'failed_precondition', 400],
  ['RESOURCE_EXHAUSTED', 'resource_exhausted', 429],
  ['DEADLINE_EXCEEDED', 'deadline_exceeded', 504],
  ['NOT_READY', 'unavailable', 503],
  ['NOT_FOUND', 'unimplemented', 501],
];

it.each(CODES)('%s', (code, connectCode, httpStatus) => {
  expect(toWireError(new ServiceError(code, 'as said'))).toEqual({ code, message: 'as said', connectCode, httpStatus });
});

it.each([
  [new PolicyError('BACKEND_UNAVAILABLE', 'x'), 'unavailable'],
  [new PolicyError('BACKEND_CHAIN_UNAVAILABLE', 'x'), 'unavailable'],
  [new PolicyError('EPOCH_NOT_HELD', 'x'), 'unavailable'],
  [new CollateralError('COLLATERAL_UNAVAILABLE', 'x'), 'unavailable'],
  [new PolicyError('BACKEND_ANSWER_INVALID', 'x'), 'internal'],
])('only an outage invites a retry, also as a cause: %o', (cause, connectCode) => {
  for (const error of [cause, new ServiceError('INTERNAL_ERROR', 'outer', { cause })])
    expect(toWireError(error)).toMatchObject({ code: 'INTERNAL_ERROR', connectCode });
});

describe('classes', () => {
  it.each([
    ['not genuine', new VerificationError('SIGNATURE_INVALID' as never, 'bad'), 'UNAUTHORIZED', 'bad'],
    ['not acceptable', new AppraisalError('DEBUG_MODE', 'debug'), 'UNAUTHORIZED', 'debug'],
    [
      'not on a measurement list',
      new AppraisalError('MEASUREMENT_NOT_LISTED', 'device'),
      'MEASUREMENT_NOT_FOUND',
      'device',
    ],
    ['not listed', new PolicyError('NOT_REGISTERED', 'unknown app'), 'MEASUREMENT_NOT_FOUND', 'unknown app'],
    ['busy', new EvidenceSourceError('DEVICE_BUSY', 'busy'), 'RESOURCE_EXHAUSTED', 'busy'],
    ['slow', new EvidenceSourceError('DEVICE_TIMEOUT', 'slow'), 'DEADLINE_EXCEEDED', 'slow'],
    [
      'elsewhere',
      new EvidenceSourceError('NOT_THIS_PLATFORM', 'this is Nitro'),
      'UNSUPPORTED_PLATFORM',
      'this is Nitro',
    ],
  ])('%s', (_, error, code, message) => {
    expect(toWireError(error)).toMatchObject({ code, message });
  });

  it.each([
    new PolicyError('BACKEND_UNAVAILABLE', 'http://10.0.0.1 refused'),
    new PolicyError('BACKEND_ANSWER_INVALID', 'http://10.0.0.1 said x'),
    new CollateralError('COLLATERAL_UNAVAILABLE', 'http://pccs'),
    new EvidenceSourceError('DEVICE_FAILED', '/dev/x'),
    new EvidenceSourceError('DEVICE_ABSENT', '/dev/x'),
    new Error('secret'),
    'thrown text',
    null,
  ])('%s tells the caller nothing', (error) => {
    expect(toWireError(error)).toMatchObject({ code: 'INTERNAL_ERROR', message: INTERNAL_ERROR_TEXT });
  });
});

describe('text', () => {
  it('is the chain, outermost first', () => {
    const denied = withContext(
      withContext(new PolicyError('NOT_REGISTERED', 'App not registered'), 'Boot denied'),
      'App not allowed',
    );
    expect(toWireError(denied)).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      message: 'App not allowed: Boot denied: App not registered',
    });
  });

  it('stops where the chain stops being meant for the caller', () => {
    const cause = new VerificationError('SIGNATURE_INVALID' as never, 'bad quote', { cause: new Error('/etc/secret') });
    expect(toWireError(new ServiceError('UNAUTHORIZED', 'no', { cause })).message).toBe('no: bad quote');
    const backend = new PolicyError('BACKEND_UNAVAILABLE', 'http://10.0.0.1');
    expect(toWireError(new ServiceError('NOT_READY', 'later', { cause: backend })).message).toBe('later');
  });

  it('is bounded, and stays well-formed', () => {
    const { message } = toWireError(new ServiceError('INVALID_ARGUMENT', '\u{1f511}'.repeat(5000)));
    expect(message.length).toBeLessThanOrEqual(2048);
    expect(Buffer.from(message).toString()).toBe(message);
  });
});

describe('inside the machine', () => {
  const refused = Object.assign(new Error('connect ECONNREFUSED 10.0.0.1:443'), { errno: -111, syscall: 'connect' });

  it.each([
    ['the cause', new EvidenceSourceError('DEVICE_FAILED', 'the quoting service said 5'), 'the quoting service said 5'],
    [
      'all causes, down to the system',
      new ServiceError('NOT_READY', 'no KMS', {
        cause: new CollateralError('COLLATERAL_UNAVAILABLE', 'no answer', { cause: refused }),
      }),
      'no KMS: no answer: connect ECONNREFUSED 10.0.0.1:443',
    ],
    [
      'no text of a library',
      new ServiceError('INTERNAL_ERROR', 'bad file', { cause: new Error('near "key"') }),
      'bad file',
    ],
    ['nothing of a fault in the program', new TypeError('key is undefined'), INTERNAL_ERROR_TEXT],
  ])('callers see %s', (_, error, message) => {
    expect(toWireError(error, true).message).toBe(message);
  });
});
