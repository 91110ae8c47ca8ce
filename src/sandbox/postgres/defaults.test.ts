import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { initialSettings, writeDefaults } from './defaults.ts';
import { programsFor } from './programs.ts';

const ofLastRelease = `max_connections = 100\t\t\t# (change requires restart)
shared_buffers = 128MB\t\t\t# min 128kB
#shared_preload_libraries = ''\t# (change requires restart)

shared_buffers = 64MB${initialSettings}`;
const names = ['max_connections', 'shared_buffers', 'shared_preload_libraries', 'client_connection_check_interval'];

/** As PostgreSQL reads them, after a start with each of these sizes of the host. Buffers count in pages of 8 kB. */
function settingsAfter(gigabytes: number[], main: string, altered = ''): string {
  const root = tempDir('defaults');
  onTestFinished(() => removeDir(root));
  const programs = programsFor(root);
  writeFileSync(join(root, 'postgresql.conf'), main);
  writeFileSync(join(root, 'postgresql.auto.conf'), altered);
  for (const size of gigabytes) writeDefaults(root, programs, size * 2 ** 30);
  const ask = (name: string) => execFileSync(join(programs.bin, 'postgres'), ['-C', name, '-D', root]);
  return names.map((name) => String(ask(name)).trim()).join(' ');
}

it.each([
  [[1], '100 8192'],
  [[1, 1.85], '200 16384'],
  [[4, 0.5], '100 8192'],
])('a database of 0.7.0 gets the defaults for a host with %j GB', (gigabytes, sized) => {
  for (const main of [ofLastRelease, ofLastRelease.replaceAll('\n', '\r\n')])
    expect(settingsAfter(gigabytes, main)).toBe(`${sized} pg_stat_statements 1000`);
});

it("the user's settings win over the defaults, wherever they stand", () => {
  const edited = ofLastRelease
    .replace('= 100', '= 50')
    .replace('64MB', '32MB')
    .replace("#shared_preload_libraries = ''", 'shared_preload_libraries = auto_explain');
  expect(settingsAfter([4, 4], edited, 'client_connection_check_interval = 0')).toBe('50 4096 auto_explain 0');
  const appended = `${ofLastRelease}max_connections = 100\nshared_buffers = 64MB\n`;
  expect(settingsAfter([4, 4], appended)).toMatch(/^100 8192/);
});
