/**
 * The host's rules for releases. Root reads them from the node's configuration, which the daemon's user cannot write.
 */
import { parse } from 'yaml';
import { z } from 'zod';
import { readUserTextOrNull } from '../../../base/user-text.ts';
import { releaseLimits } from '../../../release/limits.ts';
import { releaseRules } from '../../../release/signed/admit.ts';

const signed = { require: 'signed' } as const;
const bounds = z.object(releaseLimits);
/** An invalid limit falls back to its default. */
const config = z.object({
  releases: releaseRules.catch(signed).default({ require: 'none' }),
  keepReleases: releaseLimits.keepReleases.catch(bounds.parse({}).keepReleases),
  diskReserveBytes: releaseLimits.diskReserveBytes.catch(undefined),
  pushBytesMax: releaseLimits.pushBytesMax.catch(bounds.parse({}).pushBytesMax),
});

export type HostReleaseRules = z.output<typeof config>;

/** A host that is not a node yet requires no signatures. If the setting is invalid, signatures are required. */
export function readReleaseRules(nodeConfig: string): HostReleaseRules {
  const text = readUserTextOrNull(nodeConfig);
  if (text === null) return config.parse({});
  try {
    return config.parse(parse(text));
  } catch {
    return config.parse({ releases: signed });
  }
}
