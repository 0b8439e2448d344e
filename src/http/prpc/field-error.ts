import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';

/** A value that its field cannot take. The message is upstream's, which names no field. */
class FieldError extends ServiceError {
  override name = 'ServiceError';
  readonly field: string;

  constructor(field: string, message: string) {
    super('INVALID_ARGUMENT', message);
    this.field = field;
  }
}

/** Notes the field that a decoder was reading, in front of any inner one. */
export function inField(name: string, error: unknown): unknown {
  if (!(error instanceof ServiceError)) return error;
  return new FieldError(error instanceof FieldError ? `${name}.${error.field}` : name, error.message);
}

/** The error for the caller: upstream's text, and the field after it. */
export function namingField(error: unknown): unknown {
  return error instanceof FieldError ? invalidArgument(`${error.message} (field \`${error.field}\`)`) : error;
}
