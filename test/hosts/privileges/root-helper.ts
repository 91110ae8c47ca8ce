/**
 * The root helper resists privilege escalation by the daemon's user (links, pipes, open descriptors) and loses no
 * request. The tests use the second host.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, inject, it } from 'vitest';
import { createSystemdManager, type Systemctl } from '../../../src/systemd/systemctl.ts';
import { makeBuild, stamp } from '../../support/builds.ts';
import { managerContract } from '../../support/manager-contract.ts';
import { waitFor } from '../../support/wait.ts';
import { type Hosts, installedOn, journal, property, state } from '../support/cluster.ts';
import type { Host, Ran } from '../support/host.ts';

export function testRootHelper({ at }: Hosts): void {
  let host: Host;
  beforeAll(() => {
    host = at(1);
  });

  const requests = '/var/lib/claudecluster/node/requests';
  const answers = '/run/claudecluster/answers';
  const as = ['setpriv', '--reuid=claudecluster', '--regid=claudecluster', '--clear-groups'];
  /** A shell script as the daemon's user, in the request directory. */
  const asDaemon = (script: string, ...args: string[]): Promise<Ran> =>
    host.run([...as, 'sh', '-c', `cd ${requests} && ${script}`, 'sh', ...args]);
  const name = (number: number): string => number.toString(16).padStart(16, '0');
  const emptied = (): Promise<unknown> =>
    waitFor('the requests to be taken', () => readdirSync(state(host, 'node/requests')).length === 0, {
      timeoutMs: 20_000,
    });
  const answerTo = async (id: string): Promise<string> => {
    await waitFor('an answer', async () => (await host.run(['test', '-e', `${answers}/${id}`])).code === 0, {
      timeoutMs: 20_000,
    });
    return host.ok(['cat', `${answers}/${id}`]);
  };

  describe('the request directory', () => {
    const secret = '/etc/shadow';
    const hostile: [what: string, script: string][] = [
      ['a link to a file that only root reads', `ln -s ${secret} "$1"`],
      ['a link to a request of its own', 'echo \'{"verb":"verify"}\' > .real; ln -s .real "$1"'],
      ['a hard link', 'echo \'{"verb":"verify"}\' > .other; ln .other "$1"'],
      ['a pipe that nobody writes to', 'mkfifo "$1"'],
      ['a directory with something in it', 'mkdir -p "$1/a/b" && touch "$1/a/b/c"'],
      ['a directory with a way out of it', 'mkdir "$1" && ln -s /etc "$1/etc"'],
      ['a socket', 'perl -MSocket -e \'socket(S,AF_UNIX,SOCK_STREAM,0); bind(S,pack_sockaddr_un($ARGV[0]))\' "$1"'],
      ['a file of 100 GB with nothing in it', 'truncate -s 100G "$1"'],
      ['two requests in one', 'printf \'{"verb":"verify"}\\n{"verb":"verify"}\\n\' > .t && mv .t "$1"'],
      ['a path for a release', 'echo \'{"verb":"take-in","release":"../../../../etc"}\' > .t && mv .t "$1"'],
      ['an option for an update', 'echo \'{"verb":"commit","updateId":"--help","epoch":1}\' > .t && mv .t "$1"'],
      ['an unknown field', 'echo \'{"verb":"verify","unit":"ssh.service"}\' > .t && mv .t "$1"'],
      ['no JSON', 'head -c 200 /dev/urandom > .t && mv .t "$1"'],
    ];

    it.each(hostile.map((one, at) => [...one, at] as const))('refuses %s, and continues', async (_, script, at) => {
      const id = name(at + 1);
      const made = await asDaemon(script, id);
      expect(made.code, made.stderr).toBe(0);
      const answer = await answerTo(id);
      expect(answer, await journal(host)).toContain('invalid root helper request');
      expect(answer).not.toContain('root:');
      await asDaemon('rm -f .real .other .t');
      await emptied();
    });

    it('is cleared of invalid names without following links', async () => {
      const before = readdirSync(join(host.root, 'etc')).length;
      await asDaemon('mkdir out && ln -s /etc out/etc && touch "not a request"');
      await emptied();
      expect(readdirSync(join(host.root, 'etc')).length).toBe(before);
    });

    it('answers every request that arrives while the root helper is busy', async () => {
      const ids = Array.from({ length: 20 }, (_, at) => name(at + 100));
      await asDaemon('for id in "$@"; do echo \'{"verb":"verify"}\' > .t; mv .t "$id"; sleep 0.02; done', ...ids);
      for (const id of ids) expect(await answerTo(id)).toContain('"whole":true');
    });

    it('is still watched after many invalid requests', async () => {
      await asDaemon('for n in $(seq 1 60); do mkfifo "bad$n"; sleep 0.01; done');
      await emptied();
      expect(await property(host, 'claudecluster-helper.path', 'ActiveState')).toBe('active');
    });
  });

  it('a root helper that cannot start is retried until it serves the request', async () => {
    const [helper, id] = ['/usr/lib/claudecluster/helper', name(150)];
    await host.ok(['chmod', '0644', helper]);
    await asDaemon('echo \'{"verb":"verify"}\' > .t && mv .t "$1"', id);
    const failed = async (): Promise<boolean> =>
      (await property(host, 'claudecluster-helper.service', 'ExecMainStatus')) === '203';
    await waitFor('the helper to fail', failed, { timeoutMs: 20_000 });
    await host.ok(['chmod', '0755', helper]);
    expect(await answerTo(id), await journal(host)).toContain('"whole":true');
  });

  it('a root helper request from before a reboot is discarded', async () => {
    await host.ok(['systemctl', 'stop', 'claudecluster-helper.path']);
    await asDaemon('echo \'{"verb":"verify"}\' > .t && mv .t "$1"', name(160));
    await host.reboot();
    await emptied();
    expect((await host.run(['test', '-e', `${answers}/${name(160)}`])).code).not.toBe(0);
  });

  describe('a release that the root helper imports', () => {
    const hash = 'a'.repeat(64);
    const take = async (id: string, release: string): Promise<string> => {
      await asDaemon(`echo '{"verb":"take-in","release":"${release}"}' > .t && mv .t "$1"`, id);
      return answerTo(id);
    };

    it('is rejected if it does not match its hash', async () => {
      await asDaemon(`mkdir -p ../releases/${hash} && echo 1 > ../releases/${hash}/index.js`);
      expect(await take(name(200), hash)).toMatch(/"code":"(verify-failed|release-invalid|refused)"/);
      expect(readdirSync(state(host, 'releases'))).toEqual([installedOn(host)]);
    });

    it('cannot expose files through links', async () => {
      await asDaemon(`rm -rf ../releases/${hash} && mkdir -p ../releases && ln -s /etc ../releases/${hash}`);
      expect(await take(name(201), hash)).toContain('"error"');
      await asDaemon(
        `rm ../releases/${hash} && mkdir ../releases/${hash} && ln /var/lib/claudecluster/node/data/epoch.json ../releases/${hash}/x; mkfifo ../releases/${hash}/index.js`,
      );
      expect(await take(name(202), hash)).toContain('"error"');
      expect(readdirSync(state(host, 'releases'))).toEqual([installedOn(host)]);
    });

    it('cannot be modified later through an open descriptor', async () => {
      // Copy the running release and add a file, which changes its hash.
      const release = installedOn(host);
      const script = `
      set -e
      cp -r /var/lib/claudecluster/releases/${release} ../fresh; chmod -R u+w ../fresh
      echo note > ../fresh/NOTES.txt; chmod 444 ../fresh/NOTES.txt; cat ../fresh/version.json`;
      expect((await asDaemon(script)).code).toBe(0);
      // Stamped from outside, with the project's own program.
      const fresh = state(host, 'node/fresh');
      const owner = statSync(fresh);
      const { buildHash } = await stamp(fresh);
      await host.ok(['chown', '-R', `${owner.uid}:${owner.gid}`, '/var/lib/claudecluster/node/fresh']);
      const held = await asDaemon(
        `mv ../fresh ../releases/${buildHash} && chmod u+w ../releases/${buildHash}/NOTES.txt && exec 3>>../releases/${buildHash}/NOTES.txt && chmod 444 ../releases/${buildHash}/NOTES.txt && echo '{"verb":"take-in","release":"${buildHash}"}' > .t && mv .t ${name(203)} && sleep 10 && echo spoiled >&3`,
      );
      expect(held.code, held.stderr).toBe(0);
      expect(await answerTo(name(203)), await journal(host)).toContain('"alreadyThere":false');
      expect(readFileSync(state(host, `releases/${buildHash}/NOTES.txt`), 'utf8')).toBe('note\n');
      expect(statSync(state(host, `releases/${buildHash}/NOTES.txt`)).uid).toBe(0);
    });
  });

  managerContract('systemd', () => {
    const packages = inject('packages');
    const run: Systemctl = (args) => host.ok(['systemctl', ...args]);
    return {
      base: state(host),
      manager: createSystemdManager(run),
      async daemon() {
        const pid = await property(host, 'claudecluster.service', 'MainPID');
        const { stdout: argv } = await host.run(['cat', `/proc/${pid}/cmdline`]);
        // Until then the main process is the launcher.
        return argv.includes('index.js') ? { pid, argv } : null;
      },
      hangs: () =>
        makeBuild({
          from: join(packages, 'scratch/release'),
          to: join(packages, 'scratch/contract'),
          behaviour: 'hang',
        }),
      async without(use) {
        await run(['stop', 'claudecluster-guard.path']);
        try {
          await use(createSystemdManager(run));
        } finally {
          await run(['start', 'claudecluster-guard.path']);
        }
      },
    };
  });
}
