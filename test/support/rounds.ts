/** Damages the rounds in a repository, with restic alone. */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { RoundLabel } from '../../src/ports/rounds.ts';
import { tempDir } from './temp.ts';

interface Listed {
  id: string;
  tags?: string[];
}

function labelOf({ tags = [] }: Listed): RoundLabel | null {
  const encoded = tags.find((tag) => tag.startsWith('round='))?.slice('round='.length);
  return encoded === undefined ? null : JSON.parse(Buffer.from(encoded, 'base64url').toString());
}

function open(variables: Record<string, string>, wrapper: string[] = []) {
  const env = { PATH: process.env.PATH, RESTIC_CACHE_DIR: tempDir('cache'), ...variables };
  const restic = (args: string[], cwd = '/'): string =>
    execFileSync('env', [...wrapper, 'restic', ...args], { env, cwd, encoding: 'utf8' });
  return { restic, all: JSON.parse(restic(['snapshots', '--json', '--no-lock'])) as Listed[] };
}

/** Makes every base say that it is from this version of PostgreSQL. */
export function relabelBases(variables: Record<string, string>, major: number): void {
  const { restic, all } = open(variables);
  for (const round of all) {
    const label = labelOf(round);
    if (label?.base === undefined) continue;
    const encoded = Buffer.from(JSON.stringify({ ...label, base: { ...label.base, major } })).toString('base64url');
    const tags = round.tags?.map((tag) => (tag.startsWith('round=') ? `round=${encoded}` : tag));
    restic(['tag', `--set=${tags?.join()}`, round.id]);
  }
}

/**
 * Replaces the last round that has a log by one without its last segment.
 * @param variables those of restic
 * @param wrapper enters the network of the repository
 */
export function loseSegment(variables: Record<string, string>, wrapper: string[] = []): { undo(): void } {
  const { restic, all } = open(variables, wrapper);
  const timeOf = (one: Listed): string => labelOf(one)?.at ?? '';
  const last = all
    .filter((one) => labelOf(one)?.log)
    .sort((one, other) => timeOf(one).localeCompare(timeOf(other)))
    .at(-1);
  if (last === undefined) throw new Error('no round has a log');
  const dir = tempDir('round');
  let current = last.id;
  const replace = (...options: string[]): void => {
    const output = restic(['backup', '--json', `--tag=${last.tags?.join()}`, ...options, ...readdirSync(dir)], dir);
    restic(['forget', current]);
    current = JSON.parse(output.trim().split('\n').at(-1) ?? '').snapshot_id;
  };
  restic(['restore', '--no-lock', last.id, `--target=${dir}`]);
  replace(`--exclude=${readdirSync(join(dir, 'log')).sort().at(-1)}`);
  return { undo: replace };
}
