/** Prints the journals of all hosts after a failed test, so that one failure is enough to find its cause. */
import { afterEach } from 'vitest';
import { bootedHosts } from './host.ts';

afterEach(async ({ task: { result } }) => {
  if (result?.state !== 'fail') return;
  const since = `--since=@${Math.floor((result.startTime ?? 0) / 1_000) - 10}`;
  for (const host of bootedHosts) {
    const { stdout } = await host.run(['journalctl', '--merge', '--no-pager', '--output=short-precise', since]);
    process.stdout.write(`--- the journal of ${host.name}\n${stdout}`);
  }
});
