/** Runs the daemon's endless loops in a process of their own, and measures its heap. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { beforeAll, describe, expect, it } from 'vitest';
import { nodeTarget } from '../../scripts/lib/chunks.js';
import { tempDir } from '../support/temp.ts';

describe('a long-lived wait loop', () => {
  const bundle = join(tempDir('turns'), 'turns.cjs');
  beforeAll(async () => {
    const entry = 'test/support/turns-main.ts';
    await build({
      entryPoints: [entry],
      outfile: bundle,
      bundle: true,
      platform: 'node',
      format: 'cjs',
      target: nodeTarget,
    });
  });

  // AbortSignal.any leaks 55 bytes per iteration, which would be 4,400,000 bytes between the two measurements.
  it.each(['heartbeat', 'membership', 'leadership'])('%s: the heap is no larger after 100,000 turns', async (loop) => {
    const argv = ['--expose-gc', bundle, loop, '20000', '100000'];
    const { stdout } = await promisify(execFile)(process.execPath, argv, { timeout: 200_000 });
    const [early = 0, late = 0] = JSON.parse(stdout) as number[];
    expect(early).toBeGreaterThan(1_000_000);
    expect(late - early).toBeLessThan(500_000);
  });
});
