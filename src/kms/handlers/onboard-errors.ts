import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { ServiceError, type ServiceCode } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';

/** The caller of Onboard is the operator, who needs the system's error text. */
export function explainStore(error: unknown): never {
  throw error instanceof KeyStoreError
    ? new ServiceError('INTERNAL_ERROR', `Failed to store keys: ${messageChain(error)}`)
    : error;
}

/** The same for the errors of joining another KMS. */
export function explainJoin(error: unknown, context = 'Failed to onboard'): never {
  if (error instanceof KmsClientError || error instanceof CollateralError)
    throw new ServiceError(codeOf(error), `${context}: ${messageChain(error)}`, { cause: error });
  if (error instanceof KeyStoreError) explainStore(error);
  throw error instanceof ServiceError && error.code === 'INVALID_ARGUMENT' ? error : withContext(error, context);
}

function codeOf(error: KmsClientError | CollateralError): ServiceCode {
  switch (error.code) {
    case 'KMS_NOT_TRUSTED':
      return 'UNAUTHORIZED';
    case 'KMS_REFUSED':
      return error instanceof KmsClientError && error.kmsCode === 'MEASUREMENT_NOT_FOUND'
        ? 'MEASUREMENT_NOT_FOUND'
        : 'UNAUTHORIZED';
    case 'KMS_ANSWER_INVALID':
      return 'INTERNAL_ERROR';
    default:
      return 'NOT_READY';
  }
}
