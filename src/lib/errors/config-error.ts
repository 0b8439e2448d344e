import { DstackError } from './base.ts';

export type ConfigCode =
  /** CONFIG_MISSING: no configuration file was found, and one is needed. */
  'CONFIG_MISSING' | 'CONFIG_UNREADABLE' | 'CONFIG_MALFORMED' | 'CONFIG_INVALID';

/** The process cannot start with the configuration it was given. */
export class ConfigError extends DstackError<ConfigCode> {}
