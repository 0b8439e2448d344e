import { z } from 'zod';
import { readGcpProject } from '../../attestation/platform-rules.ts';
import { PLATFORMS } from '../../attestation/tee-variant.ts';
import { enumValue } from '../../lib/config/values.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';

const MAX_NAMES = 256;

const gcpProject = z.unknown().transform((value, context) => {
  const project = tryRead(() => readGcpProject(value));
  if (!(project instanceof FormatError)) return project;
  context.addIssue({ code: 'custom', message: project.message });
  return z.NEVER;
});

export const platformList = z.array(enumValue(PLATFORMS)).max(MAX_NAMES);
export const gcpProjectList = z.array(gcpProject).max(MAX_NAMES);
