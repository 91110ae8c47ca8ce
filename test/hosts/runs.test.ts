/** Runs of schedules and one-off commands under systemd. Each test continues from the one before. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { openTerminal } from '../support/terminal.ts';
import { waitFor } from '../support/wait.ts';
import { startCommand, state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Ran } from './support/host.ts';
import {
  type App,
  change,
  dataOf,
  deployGood,
  expectCommitted,
  recoverAfterFailures,
  setSecret,
  waitForState,
} from './support/services.ts';

const waits = ['sh', '-c', 'trap "exit 0" TERM; echo >> $HOME/starts; sleep 600 & wait'];
const manifest = {
  data: ['uploads'],
  writable: ['cache'],
  limits: { openFiles: 4321, memory: '300M' },
  schedule: {
    quick: { at: '@yearly', run: ['sh', '-c', 'echo "cleaned with $TOKEN"'] },
    slow: { at: '@yearly', run: waits, timeout: '8s' },
    long: { at: '@yearly', run: waits },
  },
};

describe('a run on an installed host', () => {
  const { hosts, at } = useHosts(1);
  recoverAfterFailures(hosts);
  const cli = (...words: string[]): Promise<Ran> => at(0).run(['claudecluster', ...words]);
  const shell = (script: string): string[] => ['claudecluster', 'run', 'shop', '--', 'sh', '-c', script];
  const until = <T>(what: string, condition: Parameters<typeof waitFor<T>>[1]): Promise<T> =>
    waitFor(what, condition, { timeoutMs: 60_000, everyMs: 300 });
  const units = (): Promise<string> =>
    at(0).ok(['systemctl', 'list-units', '--all', '--plain', '--no-legend', 'claudecluster-run-*', 'system-*x2drun*']);
  const noUnits = (): Promise<boolean> => until('the units of runs to end', async () => (await units()) === '');
  const logged = (job: string, text: string): Promise<boolean> =>
    until(`"${text}" in the log`, async () => (await cli('logs', 'shop', '--job', job)).stdout.includes(text));
  const marks = (): { state?: string; why?: string }[] => {
    const dir = state(at(0), 'services/shop/data/runs');
    const all = readdirSync(dir).map((name) => JSON.parse(readFileSync(join(dir, name), 'utf8')));
    return all.sort((one, other) => one.serial - other.serial);
  };
  const starts = (): number => {
    const file = dataOf(at(0), 'shop', 'starts');
    return existsSync(file) ? readFileSync(file).length : 0;
  };
  const startJob = async (name: string): Promise<void> => {
    const before = starts();
    const accepted = async (): Promise<boolean> => (await cli('jobs', 'run', 'shop', name, '--detach')).code === 0;
    await until(`${name} to be accepted`, accepted);
    await until(`${name} to start`, () => starts() > before);
  };
  let app: App;

  beforeAll(async () => {
    app = await deployGood(at(0), { manifest });
    expectCommitted(await setSecret(at(0), 'shop', 'TOKEN', 'swordfish'));
  });

  it("has the service's user, sandbox, limits, secrets and data, and its own streams", async () => {
    const script = `id -un; ulimit -n; echo "$TOKEN \${LISTEN_FDS:-}"; cat /dev/stdin > uploads/a; cat uploads/a
      touch cache/b; touch server.js || ls /etc/claudecluster || exit 9`;
    const { code, stdout, stderr } = await at(0).run(shell(script), { input: 'a\r\nb' });
    expect({ code, stdout }, stderr).toEqual({ code: 9, stdout: 'ccs-shop\n4321\nswordfish \na\r\nb' });
    expect(stderr).toMatch(/^touch: .*server.js.*\nls: .*Permission denied\nNote: it cannot write server.js, .*\n$/);
  });

  it('streams 200 MB in both directions', async () => {
    const script = 'head -c 200M /dev/urandom > /root/in; claudecluster run shop -- cat < /root/in | cmp - /root/in';
    expect(await at(0).run(['sh', '-c', script])).toEqual({ code: 0, stdout: '', stderr: '' });
  });

  it('has a controlling terminal that follows the window, and ends when the window closes', async () => {
    const terminal = openTerminal(at(0).command(['env', 'TERM=xterm', ...shell('PS1="remote> " exec bash --norc')]));
    await terminal.waitFor('remote> ');
    terminal.resize(40, 120);
    terminal.type('until [ "$(stty size < /dev/tty)" = "40 120" ]; do sleep 0.1; done; echo $TERM $(id -un)\r');
    await terminal.waitFor('xterm ccs-shop');
    terminal.close();
    await noUnits();
  });

  it('shows its arguments neither to root nor in a unit, and ends with its daemon while its input is blocked', async () => {
    const client = startCommand(at(0), ['sh', '-c', 'yes | "$@"', 'sh', ...shell('touch $HOME/began; sleep 6543')]);
    await until('the command to start', () => existsSync(dataOf(at(0), 'shop', 'began')));
    const places = '/run/systemd/system /run/claudecluster /run/claudecluster-secrets /run/claudecluster-services';
    const search = `grep -rlIs -D skip 'sleep 654[3]' ${places}; journalctl -t 'ccs-*' -u 'claudecluster-[qr]*' | grep 'sleep 654[3]'`;
    expect((await at(0).run(['sh', '-c', search])).stdout).toBe('');
    await at(0).ok(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', 'claudecluster']);
    await noUnits();
    expect((await client.ended).stderr).toContain('lost the connection');
    await waitUntilHealthy(at(0), 1);
  });

  it('keeps the release of a detached command through deployments and a restart of the daemon', async () => {
    const script =
      'echo "has $TOKEN"; until [ -e $HOME/go ]; do sleep 0.2; done; grep -o "version.:[^,]*" package.json';
    await at(0).ok(['claudecluster', 'run', 'shop', '--detach', '--', 'sh', '-c', script]);
    await logged('run', 'has ***');
    for (let count = 0; count < 5; count++) await deployGood(at(0), { manifest });
    await at(0).ok(['systemctl', 'restart', 'claudecluster']);
    await waitUntilHealthy(at(0), 1);
    await at(0).ok(shell('touch $HOME/go'));
    await logged('run', `version":"${app.version}"`);
  });

  it('records a success, and leaves no unit, no slice and no decrypted secret behind', async () => {
    await at(0).ok(['claudecluster', 'jobs', 'run', 'shop', 'quick']);
    await logged('quick', 'cleaned with ***');
    await noUnits();
    const find = ['find', '/run/systemd/system', '/run/claudecluster-secrets', '/run/claudecluster-services'];
    await until('its files to be removed', async () => (await at(0).ok([...find, '-name', '*run-*'])) === '');
  });

  it('enforces and records the timeout without the daemon, also if the command then exits with 0', async () => {
    await startJob('slow');
    await at(0).ok(['systemctl', 'stop', 'claudecluster']);
    await until('the result', () => marks().at(-1)?.state);
    expect(marks().at(-1)).toMatchObject({ state: 'failed', why: 'timed out' });
    await at(0).ok(['systemctl', 'start', 'claudecluster']);
    await waitForState(at(0), 'shop', 'healthy');
  });

  it('is not repeated by systemctl restart or a power cut, and its result is unknown', async () => {
    await startJob('long');
    const before = starts();
    await at(0).run(['systemctl', 'restart', 'claudecluster-run-*@shop.service']);
    await noUnits();
    expect(starts()).toBe(before);
    await startJob('long');
    await at(0).cutPower();
    await at(0).boot();
    await until('the leader to ask', () => marks().at(-1)?.state);
    expect(marks().slice(-2)).toMatchObject([{ state: 'unknown' }, { why: 'the host rebooted while it ran' }]);
    expect(starts()).toBe(before + 1);
    await waitForState(at(0), 'shop', 'healthy');
  });

  it('ends with a stop if it is scheduled, and otherwise with the removal', async () => {
    await startJob('long');
    await at(0).ok(['claudecluster', 'run', 'shop', '--detach', '--', 'sleep', '600']);
    expectCommitted(await change(at(0), 'stop', 'shop'));
    await until('the result', () => marks().at(-1)?.why === 'stopped before it finished');
    expect(await units()).toMatch(/running shop: one-off command/);
    expectCommitted(await change(at(0), 'services', 'remove', 'shop'));
    await noUnits();
  });
});
