import type { FileFault } from '../../../lib/config/watched-json-file.ts';

/** What is wrong with a file, without its path or content. Each text follows the file's name. */
export const FAULT_WORDS: Readonly<Record<FileFault, string>> = {
  unreadable: 'is missing or unreadable',
  'not-json': 'is not valid JSON',
  malformed: 'has an unknown key or a malformed value',
  'went-back': 'was changed without a higher revision',
};
