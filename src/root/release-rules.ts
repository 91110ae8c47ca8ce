/**
 * The host's rules for releases. Root reads them from the node's configuration, which the daemon's user cannot write.
 */

import { isDeepStrictEqual } from 'node:util';
import { parse } from 'yaml';
import { orElse } from '../base/files.ts';
import { isCount, isRecord } from '../base/strict-fields.ts';
import { readUserTextOrNull } from '../base/user-text.ts';
import { defaultPushBytesMax, keptReleases } from '../release/disk-space.ts';
import { receivingUser } from '../systemd/host-paths.ts';
import { lookUpUser } from './as-owner.ts';
import type { HostImportOptions } from './import-release.ts';

export interface HostReleaseRules {
  releases: { require: 'none' | 'signed' };
  keepReleases: number;
  diskReserveBytes: number | undefined;
  pushBytesMax: number;
}

const countWithin = (value: unknown, min: number, max = Infinity): number | undefined =>
  isCount(value) && value >= min && value <= max ? value : undefined;

/**
 * A host that is not a node yet requires no signatures. If the file or that setting is invalid, signatures are
 * required. An invalid limit falls back to its default.
 */
export function readReleaseRules(nodeConfig: string): HostReleaseRules {
  const text = readUserTextOrNull(nodeConfig);
  const parsed = text === null ? {} : orElse((): unknown => parse(text), null);
  const config: Record<string, unknown> = isRecord(parsed) ? parsed : { releases: null };
  const { releases = {} } = config;
  const allowsUnsigned = [{}, { require: 'none' }].some((valid) => isDeepStrictEqual(releases, valid));
  return {
    releases: { require: allowsUnsigned ? 'none' : 'signed' },
    keepReleases: countWithin(config.keepReleases, 1, keptReleases.max) ?? keptReleases.default,
    diskReserveBytes: countWithin(config.diskReserveBytes, 0),
    pushBytesMax: countWithin(config.pushBytesMax, 1) ?? defaultPushBytesMax,
  };
}

export type ImportLimits = Pick<HostImportOptions, 'receiver' | 'bytesMax' | 'reserveBytes'>;

/** The limits of an import from the daemon's directory. Throws like `lookUpUser`. */
export function importLimits({ pushBytesMax, diskReserveBytes: reserveBytes }: HostReleaseRules): ImportLimits {
  // A lower limit was already enforced at the push, by this node or by the node that the release comes from.
  const bytesMax = Math.max(pushBytesMax, defaultPushBytesMax);
  return { receiver: lookUpUser(receivingUser).uid, bytesMax, reserveBytes };
}
