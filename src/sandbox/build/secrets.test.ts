import { Readable } from 'node:stream';
import { describe, expect, it } from 'vitest';
import { maskOutput, passwordsIn } from './secrets.ts';

const pieces = (chunks: Buffer[], values: string[]): Promise<string[]> =>
  Readable.from(maskOutput(Readable.from(chunks), values)).toArray();

describe("the mask of a build's output", () => {
  it('hides a secret wherever the chunks divide it', async () => {
    const bytes = Buffer.from('é sécret\r\nfirst line\nsecond line, sécret');
    for (let at = 0; at < bytes.length; at += 1) {
      const masked = await pieces([bytes.subarray(0, at), bytes.subarray(at)], ['sécret', 'first line\nsecond line']);
      expect(masked.join('')).toBe('é ***\r\n***\n***, ***');
    }
  });

  it('passes on a line without end in parts, and hides a secret at the border', async () => {
    const start = 'x'.repeat(100_000);
    const masked = await pieces([Buffer.from(`${start}very-`), Buffer.from('secret')], ['very-secret']);
    expect(masked.length).toBeGreaterThan(1);
    expect(masked.join('').replace(start, '')).toBe('***');
  });

  it('holds nothing back without secrets', async () => {
    expect(await pieces([Buffer.from('.'), Buffer.from('.')], [])).toEqual(['.', '.']);
  });

  it('knows the passwords and tokens in addresses', () => {
    const env = { A: 'https://me:p%40ss@a.example/x https://token@b.example', B: 'https://c.example/@scope/name' };
    expect([...new Set(passwordsIn(env))]).toEqual(['p%40ss', 'p@ss', 'token']);
  });
});
