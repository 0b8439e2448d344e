import { DstackError } from './base.ts';

export type NativeModuleCode = 'NATIVE_MODULE_MISSING' | 'NATIVE_MODULE_INVALID';

/** The native addon was never built here, or belongs to another version. The message names the command to run. */
export class NativeModuleError extends DstackError<NativeModuleCode> {}
