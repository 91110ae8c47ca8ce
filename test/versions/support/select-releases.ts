/** Reads `releases.json`: every release that has stored data. Only the last one works beside this build. */
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import type { Release } from './build.ts';

const schema = z
  .array(
    z.strictObject({
      name: z.string().min(1),
      commit: z.string().regex(/^[0-9a-f]{40}$/, 'all 40 digits of a commit'),
    }),
  )
  .min(1);

/** Oldest first. */
export function allReleases(): Release[] {
  return schema.parse(JSON.parse(readFileSync(new URL('../releases.json', import.meta.url), 'utf8')));
}

export const lastRelease = (): Release => allReleases().at(-1) as Release;

/** Throws an Error that lists the releases if none has this name. */
export function releaseNamed(name: string): Release {
  const all = allReleases();
  const found = all.find((release) => release.name === name);
  if (found === undefined) throw new Error(`no release "${name}"; there are ${all.map((one) => one.name).join(', ')}`);
  return found;
}
