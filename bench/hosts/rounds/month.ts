/** Times `snapshots list` and a restore's plan, before and after the repository gets the rounds that a month leaves. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Laptop } from '../../../test/hosts/support/laptop.ts';
import { median } from '../../harness.ts';
import { type OurWay, timeoutMs } from './ways.ts';

/** Thinning keeps the last hour, one round an hour for a day, four a day for a week, and each day's base and log. */
export const keptRounds = 60 + 24 + 6 * 4 + 2 * 8;

export interface Reading {
  listSeconds: number;
  planSeconds: number;
}

export async function timeReading({ type }: OurWay, ...planFlags: string[]): Promise<Reading> {
  const secondsOf = async (...words: string[]): Promise<number> => {
    const all: number[] = [];
    while (all.length < 3) {
      const beganMs = performance.now();
      await type('snapshots', ...words);
      all.push((performance.now() - beganMs) / 1_000);
    }
    return median(all);
  };
  return {
    listSeconds: await secondsOf('list', 'shop'),
    planSeconds: await secondsOf('restore', 'shop', '--dry-run', ...planFlags),
  };
}

/** Each has the label of a real round in an earlier chain, and adds as many objects to the repository as one does. */
export async function addEarlierRounds({ host }: OurWay, laptop: Laptop): Promise<void> {
  const input = readFileSync(join(laptop.home, host.name, 'shop.restore'), 'utf8');
  const shell = (script: string): Promise<string> => host.ok(['sh', '-e'], { input: `${input}\n${script}`, timeoutMs });
  const listed: { tags: string[] }[] = JSON.parse(await shell('restic snapshots --json --no-lock'));
  const real = listed.filter(({ tags }) => tags.some((tag) => tag.startsWith('round=')));
  const tags = real.at(-1)?.tags ?? [];
  const relabel = (tag: string, hours: number): string => {
    if (!tag.startsWith('round=')) return tag;
    const label = JSON.parse(Buffer.from(tag.slice('round='.length), 'base64url').toString());
    const earlier = { ...label, chain: 'earlier', at: new Date(Date.now() - hours * 3_600_000).toISOString() };
    return `round=${Buffer.from(JSON.stringify(earlier)).toString('base64url')}`;
  };
  const backups = Array.from({ length: keptRounds - real.length }, (_, count) => {
    const own = tags.map((tag) => relabel(tag, count + 1)).join();
    return `head -c 1000 /dev/urandom | restic backup --quiet --stdin --tag '${own}'`;
  });
  await shell(backups.join('\n'));
}
