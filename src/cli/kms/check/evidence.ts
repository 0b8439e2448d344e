import { existsSync } from 'node:fs';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { EvidenceSourceError } from '../../../lib/errors/evidence-source-error.js';
import { createAgentCall, defaultAgentAddress } from '../../../kms/agent-http.js';
import { PATIENCE_MS, type Trial, trial } from './trial.js';

const DEVICES = ['/dev/tdx_guest', '/dev/sev-guest', '/dev/nsm'];

/** Whether this KMS can prove what it is. No evidence is made. */
export function tryEvidence({ evidence }: KmsConfig): Promise<Trial> {
  switch (evidence.source) {
    case 'agent': {
      const address = evidence.address ?? defaultAgentAddress();
      return trial('evidence', `guest agent at ${address}`, () => askAgent(address));
    }
    case 'device':
      return trial('evidence', DEVICES.join(', '), async () => {
        const found = DEVICES.find((path) => existsSync(path));
        return found === undefined ? { status: 'failed', says: 'this machine has none of them' } : { says: found };
      });
    case 'development':
      return trial('evidence', 'core.evidence.source = "development"', async () => ({
        status: 'warning',
        says: 'imitated hardware, which proves nothing',
      }));
  }
}

async function askAgent(address: string): Promise<{ readonly status?: 'warning'; readonly says: string }> {
  if (address.startsWith('vsock:'))
    return { status: 'warning', says: 'not tried: only the service connects over vsock' };
  try {
    const { version } = await createAgentCall(address)('Version', {}, AbortSignal.timeout(PATIENCE_MS));
    return { says: `answers, version ${String(version)}` };
  } catch (error) {
    // Older agents have no such method, and say so.
    if (error instanceof EvidenceSourceError && error.code === 'DEVICE_FAILED') return { says: 'answers' };
    throw error;
  }
}
