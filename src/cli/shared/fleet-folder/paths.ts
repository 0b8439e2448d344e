// The paths in a fleet's folder that messages and other commands are given. docs/design/fleet.md says what each file
// records.
import { join } from 'node:path';

/** The folder that has fleet.toml. */
export interface Folder {
  readonly directory: string;
}

/** Gives paths relative to the fleet's folder, for a command that is run there. */
export const HERE: Folder = { directory: '.' };

export const CURRENT_CA = 'kms-ca.pem';
export const WORKSTATION_FILE = 'workstation.json';
/** The token of adopted replicas, which the commands get from the environment. */
export const ADOPTED_TOKEN = 'secrets/adopted.token';

export const currentCaFile = ({ directory }: Folder): string => join(directory, CURRENT_CA);
export const lockFile = ({ directory }: Folder): string => join(directory, '.fleet.lock');
export const secretsFolder = ({ directory }: Folder): string => join(directory, 'secrets');
export const backupsFolder = ({ directory }: Folder): string => join(directory, 'backups');
export const auditFolder = ({ directory }: Folder): string => join(directory, 'audit');
export const machineFolder = ({ directory }: Folder, name: string): string => join(directory, 'machines', name);
export const rootFile = ({ directory }: Folder, epoch: number): string => join(directory, 'roots', `${epoch}.json`);
export const caFile = ({ directory }: Folder, epoch: number): string => join(directory, 'roots', `${epoch}.pem`);

/** The file that exists while the steps after the leak of this application are under way. */
export const appLeakFile = ({ directory }: Folder, appId: string): string => join(directory, `leak-${appId}.json`);

/** The file that exists from the first command for the leak of a root until that leak is recorded. */
export const reportedLeakFile = ({ directory }: Folder): string => join(directory, 'leak-reported.json');

/** A copy of the policy from before the root after a leak was activated. It exists until that root's first backup. */
export const policyBeforeActivationFile = ({ directory }: Folder): string => join(directory, 'leak-policy.json');

/** The folder with the static files of the issuer that has this URL. */
export function issuerFolder({ directory }: Folder, issuer: string): string {
  const { host, pathname } = new URL(issuer);
  return join(directory, 'issuer', host.replaceAll(':', '_'), pathname);
}

/** The name under which a machine was listed. The second machine that is retired under one name is retired/<name>.2. */
export const listedName = (name: string): string => name.replace(/\.\d+$/, '');

/** The folder with the copy of a machine's audit log. */
export const logFolder = (fleet: Folder, name: string): string => join(auditFolder(fleet), listedName(name));

/** The folder into which the operator puts the archived files of a machine's log, to fill a gap. */
export const returnedLogsFolder = (fleet: Folder, name: string): string => join(auditFolder(fleet), name, 'returned');

/** Where the operator repairs a copy of the policy before it comes into force. No fleet command reads or writes it. */
export const policyDraft = ({ directory }: Folder): string => join(directory, 'policy-draft.json');
