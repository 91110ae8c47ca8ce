/**
 * Sandboxes for untrusted code and data: remote commands, self-tests and both ends of rsync. The tests use two voters.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { longer } from '../../support/longer.ts';
import { waitFor } from '../../support/wait.ts';
import { type Hosts, installedOn, property, state, update, waitUntilHealthy } from '../support/cluster.ts';
import type { Ran } from '../support/host.ts';

export function testSandboxes({ hosts, at, logs }: Hosts): void {
  beforeAll(async () => {
    await at(1).ok(['sh', '-c', 'echo "exec: true" >> /etc/claudecluster/config.yaml']);
    await at(1).ok(['systemctl', 'restart', 'claudecluster.service']);
    await waitUntilHealthy(at(0), 2);
  });

  /** Runs a remote command on host2 as an operator on host1. */
  const exec = (argv: string[], ...flags: string[]): Promise<Ran> =>
    at(0).run(['claudecluster', 'exec', 'host2', ...flags, '--', ...argv]);
  const units = async (): Promise<string> =>
    at(1).ok(['systemctl', 'list-units', '--no-legend', '--plain', 'claudecluster-task@*']);
  const left = async (what: string): Promise<string> => (await at(1).run(['pgrep', '-f', what])).stdout;
  const daemonPid = (): Promise<string> => property(at(1), 'claudecluster.service', 'MainPID');

  describe('a remote command', () => {
    it('runs as an unprivileged user, and returns its output and exit code', async () => {
      const { code, stdout, stderr } = await exec([
        'sh',
        '-c',
        'id -un; grep CapBnd /proc/self/status; echo err >&2; exit 7',
      ]);
      expect([code, stdout, stderr], await logs()).toEqual([
        7,
        'claudecluster-task\nCapBnd:\t0000000000000000\n',
        'err\n',
      ]);
    });

    it('sees neither keys nor the store, and writes to no release', async () => {
      const node = '/var/lib/claudecluster/node';
      for (const path of [
        `${node}/data/tls/node.key`,
        `${node}/data`,
        '/etc/claudecluster/config.yaml',
        '/run/claudecluster/task.sock',
      ]) {
        expect((await at(1).run(['test', '-e', path])).code, path).toBe(0);
        expect((await exec(['ls', path])).code, path).not.toBe(0);
      }
      const release = `/var/lib/claudecluster/releases/${installedOn(at(1))}`;
      for (const path of [
        `${release}/index.js`,
        `${release}/new`,
        '/var/lib/claudecluster/trial.json',
        `${node}/requests/x`,
        '/usr/x',
      ]) {
        expect((await exec(['sh', '-c', 'echo spoiled >> "$1"', 'sh', path])).code, path).not.toBe(0);
      }
      // It cannot access the daemon's process either.
      const pid = await daemonPid();
      expect((await exec(['sh', '-c', `kill -0 ${pid} || cat /proc/${pid}/environ`])).code).not.toBe(0);
    });

    it('leaves no files or processes behind, even detached ones', async () => {
      const script =
        'touch /tmp/left /var/tmp/left /dev/shm/left; setsid sleep 414141 & setsid setsid sleep 414141 & sleep 0.2';
      expect((await exec(['sh', '-c', script])).code).toBe(0);
      expect(await left('sleep 41414[1]')).toBe('');
      for (const dir of ['tmp', 'var/tmp']) expect(readdirSync(join(at(1).root, dir))).not.toContain('left');
      expect((await at(1).run(['test', '-e', '/dev/shm/left'])).code).not.toBe(0);
    });

    longer('runs 32 times at once, which is the limit of the daemon', async () => {
      const sleepers = async (): Promise<string[]> => (await left('^sleep 43434[3]')).split('\n').filter(Boolean);
      const running: Promise<Ran>[] = [];
      // One after the other: 32 clients that start at once on two cores miss their connection deadline.
      while (running.length < 32) {
        running.push(exec(['sh', '-c', '{ sleep 434343; } 2>/dev/null; true'], '--timeout', '10m'));
        await waitFor(`${running.length} tasks`, async () => (await sleepers()).length === running.length, {
          timeoutMs: 30_000,
        });
      }
      await at(1).ok(['kill', ...(await sleepers())]);
      const all = await Promise.all(running);
      expect(all.map(({ code, stderr }) => `${code} ${stderr}`)).toEqual(all.map(() => '0 '));
    });

    longer('is killed when it times out or its caller dies', async () => {
      const argv = ['sh', '-c', 'trap "" TERM; setsid sleep 424241 & while :; do sleep 424241; done'];
      expect((await exec(argv, '--timeout', '1s')).code).toBe(124);
      expect(await left('sleep 42424[1]')).toBe('');
      const caller = at(0).run(['timeout', '-s', 'KILL', '12', 'claudecluster', 'exec', 'host2', '--', ...argv]);
      await waitFor('the command', async () => (await left('sleep 42424[1]')) !== '', { timeoutMs: 20_000 });
      await caller;
      await waitFor('its end', async () => (await left('sleep 42424[1]')) === '' && (await units()) === '', {
        timeoutMs: 20_000,
      });
    });

    // The test machine's cgroups do not enforce a unit's memory limit, so this tests the per-process limits.
    longer('that forks endlessly or exhausts memory does not affect the daemon', async () => {
      const pid = await daemonPid();
      const bomb = exec(['sh', '-c', 'f() { f | f & }; f; sleep 5'], '--timeout', '5s');
      const eater = await exec(['perl', '-e', '$x = "x" x 3_000_000_000; print length $x']);
      expect(eater.stdout).toBe('');
      await bomb;
      await waitFor('the end of all of them', async () => (await units()) === '', { timeoutMs: 30_000 });
      expect([await daemonPid(), await property(at(1), 'claudecluster.service', 'NRestarts')]).toEqual([pid, '0']);
      await waitUntilHealthy(at(0), 2);
      for (const name of ['MemoryMax', 'TasksMax'])
        expect(await property(at(1), 'claudecluster-task@x.service', name)).toMatch(/^\d+$/);
    });

    it('cannot pass an environment or configuration to a node command', async () => {
      const nodeCommand = ['claudecluster', 'node', 'status'];
      expect((await exec(nodeCommand)).code).toBe(0);
      const refused = async (argv: string[], ...flags: string[]): Promise<void> => {
        const { code, stderr } = await exec(argv, ...flags);
        expect([code, stderr]).toEqual([
          1,
          expect.stringContaining('accepts only its own options from a remote caller'),
        ]);
      };
      await refused(nodeCommand, '--env', 'NODE_OPTIONS=--import=data:text/javascript,console.log(1)');
      await refused([...nodeCommand, '--config', '/tmp/mine.yaml']);
    });
  });

  describe('an update', () => {
    const spy = '/run/spy';

    longer('sandboxes its self-tests and both ends of rsync', async () => {
      const { outcome, ran } = await update(at(0), 'good-1', '--accept-downtime');
      expect(outcome, ran.stderr + (await logs())).toBe('committed');
      expect(installedOn(at(1))).toBe(installedOn(at(0)));
      const printed = await Promise.all(
        hosts.map((host) => host.ok(['journalctl', '--no-pager', '-o', 'cat', '-u', 'claudecluster-*@*'])),
      );
      for (const unit of ['self-test', 'send', 'receive']) expect(printed.join()).toContain(`claudecluster-${unit}@`);
    });

    it("rejects a build whose self-test tries to read the node's keys, and leaks none", async () => {
      const before = readdirSync(state(at(0), 'releases'));
      const { ran } = await update(at(0), 'spies', '--accept-downtime');
      const printed = ran.stdout + ran.stderr;
      expect([ran.code === 0, printed], await logs()).toEqual([
        false,
        expect.stringContaining('as claudecluster-task'),
      ]);
      expect(printed).toContain('found nothing');
      expect(printed).not.toContain('PRIVATE KEY');
      expect(readdirSync(state(at(0), 'releases'))).toEqual(before);
      expect(existsSync(join(at(0).root, spy))).toBe(false);
    });
  });

  describe('the receiving rsync', () => {
    const waiting = '/var/lib/claudecluster/node/releases';
    const partial = `${waiting}/${'a'.repeat(64)}.partial`;
    const asDaemon = ['setpriv', '--reuid=claudecluster', '--regid=claudecluster', '--clear-groups'];
    /** Runs a script in place of rsync, to simulate a compromised receiver. */
    const instead = async (script: string): Promise<string> => {
      const request = JSON.stringify({ argv: ['sh', '-c', script], cwd: partial, stdin: false });
      const ask = `use Socket; socket(S, AF_UNIX, SOCK_STREAM, 0); connect(S, pack_sockaddr_un('/run/claudecluster/receive.sock')) or exit 9;
      syswrite S, pack('CN/a*', 1, $ARGV[0]);
      while (read(S, $head, 5)) { ($kind, $length) = unpack('CN', $head); read(S, $data, $length); print $data if $kind == 5 || $kind == 6; last if $kind == 8 }
      shutdown(S, 1); 1 while sysread(S, $rest, 100);`;
      return at(1).ok([...asDaemon, 'perl', '-e', ask, request]);
    };

    it('runs as a separate user and can write only to the partial release', async () => {
      await at(1).ok([...asDaemon, 'mkdir', '-m', '770', partial]);
      const pid = await daemonPid();
      const uid = (await at(1).ok(['id', '-u', 'claudecluster-receive'])).trim();
      const tries = [
        'id -u',
        'echo in > in && cat in',
        `for path in ${waiting}/x /var/lib/claudecluster/releases/x /var/lib/claudecluster/x /var/lib/claudecluster/services/x /var/lib/claudecluster/node/services/x /usr/x; do echo x > $path && echo wrote $path; done`,
        'ls /var/lib/claudecluster/node',
        `kill -0 ${pid} && echo signalled`,
        `cat /var/lib/claudecluster/node/data/tls/node.key /etc/claudecluster/config.yaml`,
      ].map((line) => `{ ${line}; } 2>/dev/null`);
      expect(await instead(tries.join('; '))).toBe(`${uid}\nin\nreleases\nservices\n`);
      // The user has no access outside the unit's sandbox either.
      const outside = ['setpriv', '--reuid=claudecluster-receive', '--regid=claudecluster', '--clear-groups'];
      for (const argv of [
        ['kill', '-0', pid],
        ['ls', '/var/lib/claudecluster/node'],
        ['cat', '/var/lib/claudecluster/node/data/tls/node.key'],
      ])
        expect((await at(1).run([...outside, ...argv])).code, argv.join(' ')).not.toBe(0);
    });

    it('leaves nothing that the daemon cannot remove', async () => {
      await instead('mkdir -p shut/shut && touch shut/shut/file && chmod 0 shut/shut shut');
      const remove = [...asDaemon, 'rm', '-rf', partial];
      await waitFor('the daemon to remove it', async () => (await at(1).run(remove)).code === 0, { timeoutMs: 20_000 });
      expect((await at(1).run(['test', '-e', partial])).code).not.toBe(0);
    });
  });

  it('sandbox units have minimal privileges and accept only the daemon, or root for a self-test', async () => {
    for (const unit of ['task', 'self-test', 'send', 'receive']) {
      const printed = await at(0).ok(['systemd-analyze', 'security', '--no-pager', `claudecluster-${unit}@x.service`]);
      expect(Number(/Overall exposure level for \S+: ([\d.]+)/.exec(printed)?.[1]), unit).toBeLessThanOrEqual(2);
      const connect = 'use Socket; socket(S,AF_UNIX,SOCK_STREAM,0); connect(S,pack_sockaddr_un($ARGV[0])) or exit 9';
      const path = `/run/claudecluster/${unit}.sock`;
      const as = (user: string): string[] => ['setpriv', `--reuid=${user}`, `--regid=${user}`, '--clear-groups'];
      expect(
        (
          await at(0).run([
            ...as('nobody').slice(0, 2),
            '--regid=nogroup',
            '--clear-groups',
            'perl',
            '-e',
            connect,
            path,
          ])
        ).code,
      ).toBe(9);
      const asDaemon = await at(0).run([...as('claudecluster'), 'perl', '-e', connect, path]);
      expect(asDaemon.code).toBe(unit === 'self-test' ? 9 : 0);
    }
  });
}
