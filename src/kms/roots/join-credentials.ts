import type { KmsConfig } from '../config/kms-config.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';

/** A ticket or token, and some white space around it. */
const MAX_TICKET_FILE_BYTES = 2048;

export type CredentialFiles = Partial<Pick<KmsConfig, 'joinTicketFile' | 'joinTokenFile'>>;

/** Read for each attempt, so that a forgotten ticket can be added. */
export function joinCredentials(files: CredentialFiles): { readonly launchTicket: string; readonly token: string } {
  return { launchTicket: textOf(files.joinTicketFile), token: textOf(files.joinTokenFile) };
}

function textOf(file: string | null = null): string {
  return file === null ? '' : readConfiguredText(file, MAX_TICKET_FILE_BYTES).trim();
}
