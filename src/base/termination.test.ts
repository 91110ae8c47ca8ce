import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';

it('Ctrl-C removes the temporary directories that are still in use, and ends the process', () => {
  const dir = tempDir('termination');
  onTestFinished(() => removeDir(dir));
  for (const name of ['one', 'two', 'cancelled']) mkdirSync(join(dir, name, 'inner'), { recursive: true });
  const program = `
    const { removeOnTermination } = await import(process.argv[1]);
    process.chdir(process.argv[2]);
    removeOnTermination('one');
    removeOnTermination('two');
    removeOnTermination('cancelled')();
    setTimeout(() => {}, 30_000);
    process.kill(process.pid, 'SIGINT');`;
  const module = new URL('termination.ts', import.meta.url).href;
  const { signal } = spawnSync(process.execPath, ['--input-type=module', '-e', program, module, dir]);
  expect({ signal, left: readdirSync(dir) }).toEqual({ signal: 'SIGINT', left: ['cancelled'] });
}, 60_000);
