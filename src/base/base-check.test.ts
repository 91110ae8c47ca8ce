import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createBaseCheck } from './base-check.ts';

let dir = '';
let base = '';
let now = 0;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'base-'));
  base = join(dir, 'n1');
  mkdirSync(base);
  now = 0;
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const newCheck = (isOurs?: () => boolean) =>
  createBaseCheck({ base, nowMs: () => now, goneAfterMs: 10_000, ...(isOurs ? { isOurs } : {}) });

/** Runs the given number of checks, 2 s apart. */
const checks = (baseCheck: ReturnType<typeof newCheck>, count: number): string[] =>
  Array.from({ length: count }, () => {
    now += 2000;
    return baseCheck.check();
  });

describe('the base directory check', () => {
  it('keeps reporting an existing directory as present', () => {
    expect(new Set(checks(newCheck(), 20))).toEqual(new Set(['there']));
  });

  it('reports a removed directory as permanently gone after several checks over ten seconds', () => {
    const baseCheck = newCheck();
    rmSync(base, { recursive: true });
    expect(checks(baseCheck, 6)).toEqual(['missing', 'missing', 'missing', 'missing', 'missing', 'gone']);
    mkdirSync(base);
    expect(checks(baseCheck, 1)).toEqual(['gone']);
  });

  it('tolerates a directory that reappears, as after a remount', () => {
    const baseCheck = newCheck();
    for (let round = 0; round < 3; round += 1) {
      renameSync(base, `${base}.away`);
      expect(checks(baseCheck, 5)).not.toContain('gone');
      renameSync(`${base}.away`, base);
      expect(checks(baseCheck, 1)).toEqual(['there']);
    }
  });

  it('reports a replaced directory as gone, with the reason', () => {
    const baseCheck = newCheck();
    renameSync(base, `${base}.old`);
    mkdirSync(base);
    expect(checks(baseCheck, 6).at(-1)).toBe('gone');
    expect(baseCheck.why()).toContain('another directory');
  });

  it('accepts a new inode if the directory contains the marker of this process', () => {
    const baseCheck = newCheck(() => true);
    renameSync(base, `${base}.old`);
    mkdirSync(base);
    expect(new Set(checks(baseCheck, 8))).toEqual(new Set(['there']));
  });

  it('never treats disk errors as a removal', () => {
    const baseCheck = newCheck();
    rmSync(base, { recursive: true });
    // A link to itself causes a file system error other than ENOENT.
    symlinkSync('n1', base);
    expect(new Set(checks(baseCheck, 20))).toEqual(new Set(['unreadable']));
    expect(baseCheck.why()).toContain('ELOOP');
  });

  it('does not act on a single check after the process was frozen for an hour', () => {
    const baseCheck = newCheck();
    rmSync(base, { recursive: true });
    baseCheck.check();
    now += 3_600_000;
    expect(baseCheck.check()).toBe('missing');
  });

  it('adopts the first directory it finds if the base was missing at the start', () => {
    rmSync(base, { recursive: true });
    symlinkSync('n1', base);
    const baseCheck = newCheck();
    rmSync(base);
    mkdirSync(base);
    writeFileSync(join(base, 'config.yaml'), '');
    expect(checks(baseCheck, 1)).toEqual(['there']);
  });
});
