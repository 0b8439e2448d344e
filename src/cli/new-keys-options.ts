// The options of every command that gives an application new keys on purpose. shared/project/new-keys.ts has the rule.
import { type Command, Option } from 'commander';
import { several } from './option-values.js';

export interface NewKeysOptions {
  readonly freshDisk?: boolean | undefined;
  /** Paths of app-compose.json files. */
  readonly compose?: readonly string[] | undefined;
  readonly reseal?: boolean | undefined;
}

export const freshDiskOption = (): Option =>
  new Option('--fresh-disk', 'the owner will deploy on fresh disks, so the old ones need not open under the new keys');

export const addNewKeysOptions = (command: Command): Command =>
  command
    .addOption(freshDiskOption())
    .option('--compose <file>', 'app-compose.json of a version that keeps its disk; may be repeated', several)
    .option('--reseal', 'the owner will seal its secrets again before a machine restarts');
