/** A host detects tampering with its audit log, and refuses changes that it cannot record on a full disk. */
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { keys } from '../../src/base/store-keys.ts';
import { waitFor } from '../support/wait.ts';
import { state, storeValue, useHosts } from './support/cluster.ts';

const { at } = useHosts(1, { diskMiB: 900 });
const verify = () => at(0).run(['claudecluster', 'audit', 'verify', '--json']);
const makeToken = () => at(0).run(['claudecluster', 'token', 'create', '--role', 'worker']);
const dir = (): string => state(at(0), 'node/data/audit');
const kept = (): string => join(at(0).root, 'root/audit-kept');

/** Edits the lines of the newest audit file. */
function edit(change: (lines: string[]) => string[]): void {
  const file =
    readdirSync(dir())
      .filter((name) => name.endsWith('.jsonl'))
      .sort()
      .at(-1) ?? '';
  const path = join(dir(), file);
  writeFileSync(path, `${change(readFileSync(path, 'utf8').trimEnd().split('\n')).join('\n')}\n`);
}

describe('an audit log in which', () => {
  beforeEach(async () => {
    for (let made = 0; made < 3; made += 1) expect((await makeToken()).code).toBe(0);
    // The cluster learns of a line with the next heartbeat, and cannot miss it before that.
    const isSeen = async (): Promise<boolean> => {
      const { code, stdout } = await verify();
      const heads = JSON.parse((await storeValue(at(0), keys.audit('host1'))) ?? '[]') as { hash: string }[];
      return code === 0 && (JSON.parse(stdout) as { last: { hash: string } }).last.hash === heads.at(-1)?.hash;
    };
    await waitFor('the cluster to have seen the last line', isSeen, { timeoutMs: 30_000, everyMs: 300 });
    await at(0).ok(['systemctl', 'stop', 'claudecluster']);
    cpSync(dir(), kept(), { recursive: true });
    await at(0).ok(['systemctl', 'start', 'claudecluster']);
  });
  afterEach(async () => {
    await at(0).ok(['systemctl', 'stop', 'claudecluster']);
    await at(0).ok([
      'sh',
      '-c',
      'cp -a /root/audit-kept/. /var/lib/claudecluster/node/data/audit/ && rm -r /root/audit-kept',
    ]);
    await at(0).ok(['chown', '-R', 'claudecluster:', '/var/lib/claudecluster/node/data/audit']);
    await at(0).ok(['systemctl', 'start', 'claudecluster']);
  });

  it.each([
    [
      'a line was changed',
      (lines: string[]) => lines.map((line, number) => (number === 1 ? line.replace('"who":"', '"who":"x') : line)),
    ],
    ['a line was removed', (lines: string[]) => lines.filter((_, number) => number !== 1)],
    ['the end was cut off', (lines: string[]) => lines.slice(0, -3)],
  ])('%s fails verification', async (_, change) => {
    edit(change);
    const { code, stdout, stderr } = await verify();
    expect([code, stdout + stderr]).toEqual([5, expect.stringContaining('was tampered with')]);
  });
});

describe('a full disk', () => {
  it('without spare space blocks audited changes until space is free, and the node keeps running', async () => {
    await at(0).run(['sh', '-c', 'cat /dev/zero > /var/lib/claudecluster/ballast']);
    await at(0).run(['sh', '-c', 'cd /var/lib/claudecluster; rm -r node/data/spare*; cat /dev/zero >> ballast']);
    const refused = await makeToken();
    expect([refused.code, refused.stderr]).toEqual([3, expect.stringContaining('audit')]);
    expect((await at(0).run(['claudecluster', 'status'])).code).toBe(0);
    await at(0).ok(['rm', '/var/lib/claudecluster/ballast']);
    await waitFor('it to take changes again', async () => (await makeToken()).code === 0, {
      timeoutMs: 60_000,
      everyMs: 500,
    });
    expect((await verify()).code).toBe(0);
  });
});
