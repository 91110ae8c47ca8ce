import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { RootRequest } from '../../guard/commands/helper-request.ts';
import { answersOf } from '../../systemd/host-paths.ts';
import { serveRequests } from './helper-server.ts';

type Verb = RootRequest['verb'];

/** Starts the helper for one request. Its commands only open and close the trial. */
function startHelper(first: Verb, refused?: Verb) {
  const base = tempDir('helper');
  onTestFinished(() => removeDir(base));
  const dir = join(base, 'requests');
  for (const one of [dir, answersOf(base)]) mkdirSync(one);
  const clock = steppedClock();
  const host = { served: [] as Verb[], isReplaced: false };
  const write = (verb: Verb): void => writeFileSync(join(dir, '0123456789abcdef'), JSON.stringify({ verb }));
  write(first);
  const ended = serveRequests({
    base,
    dir,
    run: base,
    owner: { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 },
    disk: createDisk(),
    clock,
    log: () => {},
    isReplaced: () => host.isReplaced,
    async work({ verb }) {
      if (verb === refused) throw new Error('refused');
      host.served.push(verb);
      if (verb === 'activate') writeFileSync(nodePaths(base).trial, '');
      if (verb === 'commit') rmSync(nodePaths(base).trial);
      return {};
    },
  });
  const ask = async (verb: Verb): Promise<void> => {
    write(verb);
    await clock.pass(5_000);
  };
  return { dir, host, ask, ended };
}

it("one run of root's helper serves an update from the import to the commit", async () => {
  const { host, ask, ended } = startHelper('take-in');
  for (const verb of ['verify', 'activate', 'commit'] as const) await ask(verb);
  expect(await ended).toBe(true);
  expect(host.served).toEqual(['take-in', 'verify', 'activate', 'commit']);
});

it("root's helper does not stay after a verification or a refused import", async () => {
  expect(await startHelper('verify').ended).toBe(true);
  expect(await startHelper('take-in', 'take-in').ended).toBe(true);
});

it("root's helper leaves the next request to the helper of a new package", async () => {
  const { dir, host, ask, ended } = startHelper('take-in');
  await ask('activate');
  host.isReplaced = true;
  await ask('commit');
  expect(await ended).toBe(true);
  expect(host.served).toEqual(['take-in', 'activate']);
  expect(readdirSync(dir)).toHaveLength(1);
});
