/**
 * The host's rules for releases. Root reads them from the node's configuration, which the daemon's user cannot write.
 */
import { parse } from 'yaml';
import { z } from 'zod';
import { readUserTextOrNull } from '../base/user-text.ts';
import { defaultPushBytesMax } from '../release/disk-space.ts';
import { releaseLimits } from '../release/limits.ts';
import { releaseRules } from '../release/signed/admit.ts';
import { receivingUser } from '../systemd/host-paths.ts';
import { lookUpUser } from './as-owner.ts';
import type { HostImportOptions } from './import-release.ts';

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

export type ImportLimits = Pick<HostImportOptions, 'receiver' | 'bytesMax' | 'reserveBytes'>;

/** The limits of an import from the daemon's directory. Throws like `lookUpUser`. */
export function importLimits({ pushBytesMax, diskReserveBytes: reserveBytes }: HostReleaseRules): ImportLimits {
  // A lower limit was already enforced at the push, by this node or by the node that the release comes from.
  const bytesMax = Math.max(pushBytesMax, defaultPushBytesMax);
  return { receiver: lookUpUser(receivingUser).uid, bytesMax, reserveBytes };
}
