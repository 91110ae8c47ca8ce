/** Chooses a version of Node.js. Pure. */

import rcompare from 'semver/functions/rcompare.js';
import satisfies from 'semver/functions/satisfies.js';
import { z } from 'zod';

export interface NodeVersion {
  /** Such as v22.11.0. */
  version: string;
  /** The name of its long-term support line in lower case, or ''. */
  lts: string;
}

const entrySchema = z.object({
  version: z.string().regex(/^v\d{1,4}\.\d{1,4}\.\d{1,4}$/),
  lts: z.union([z.string().regex(/^[a-z]{1,30}$/i), z.literal(false)]).default(false),
  files: z.array(z.string()).optional(),
});

/** Returns the versions that index.json has for a platform such as linux-x64, or null if the text is no such list. */
export function parseIndex(text: string, platform: string): NodeVersion[] | null {
  let entries: unknown;
  try {
    entries = JSON.parse(text);
  } catch {
    return null;
  }
  if (!Array.isArray(entries)) return null;
  return entries.flatMap((entry) => {
    const { data } = entrySchema.safeParse(entry);
    if (data === undefined || data.files?.includes(platform) === false) return [];
    return { version: data.version, lts: (data.lts || '').toLowerCase() };
  });
}

/** Returns the newest version that `wanted` allows, and the reason. A range prefers long-term support. */
export function chooseVersion<T extends NodeVersion>(wanted: string, versions: T[]): (T & { why: string }) | null {
  const newest = (why: string, accepts: (one: T) => boolean): (T & { why: string }) | null => {
    const [found] = versions.filter(accepts).sort((one, two) => rcompare(one.version, two.version));
    return found === undefined ? null : { ...found, why };
  };
  if (wanted === 'latest') return newest('the newest version', () => true);
  const line = /^lts\/(.+)$/i.exec(wanted)?.[1]?.toLowerCase();
  if (line === '*') return newest('the newest LTS version', ({ lts }) => lts !== '');
  if (line !== undefined) return newest(`the newest version of ${wanted}`, ({ lts }) => lts === line);
  if (isExact(wanted)) return newest('as requested', ({ version }) => satisfies(version, wanted));
  return (
    newest(`the newest LTS version for "${wanted}"`, ({ version, lts }) => lts !== '' && satisfies(version, wanted)) ??
    newest(`the newest version for "${wanted}"`, ({ version }) => satisfies(version, wanted))
  );
}

export const isExact = (wanted: string): boolean => /^=?v?\d+\.\d+\.\d+$/.test(wanted);
