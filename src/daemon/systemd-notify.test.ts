import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import { waitFor } from '../../test/support/wait.ts';
import { createSystemdNotifier } from './systemd-notify.ts';

it('systemd gets notifications in order, each status once, and none without NOTIFY_SOCKET', async () => {
  const dir = tempDir('notify');
  const program = join(dir, 'systemd-notify');
  const log = join(dir, 'log');
  writeFileSync(program, `#!/bin/sh\necho "$*" >> ${log}\n`);
  chmodSync(program, 0o755);
  createSystemdNotifier({}, program).ready();
  const notifier = createSystemdNotifier({ NOTIFY_SOCKET: '/run/x', WATCHDOG_USEC: '150000' }, program);
  notifier.ready();
  notifier.status('etcd is\nstarting');
  notifier.status('etcd is starting');
  const sentLines = (): string[] => readFileSync(log, 'utf8').trim().split('\n');
  await waitFor(
    'the watchdog to be fed',
    () => {
      try {
        return sentLines().includes('WATCHDOG=1');
      } catch {
        return false;
      }
    },
    { timeoutMs: 5_000 },
  );
  expect(sentLines().filter((line) => line !== 'WATCHDOG=1')).toEqual(['--ready', '--status=etcd is starting']);
});
