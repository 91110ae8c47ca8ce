/** Builds on installed hosts: their sandbox, and the releases that they make. Each test continues from the one before. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { quietly } from '../../src/base/files.ts';
import { buildPath } from '../../src/services/build-protocol.ts';
import { waitFor } from '../support/wait.ts';
import { property, startCommand, state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, proxyPackages } from './support/domains.ts';
import type { Host, Ran } from './support/host.ts';
import { startMirror } from './support/mirror.ts';
import {
  change,
  dataOf,
  deployGood,
  expectCommitted,
  recoverAfterFailures,
  resultOf,
  setSecret,
  unitOf,
} from './support/services.ts';
import { echoRoute, underTraffic } from './support/traffic.ts';

const until = <T>(what: string, condition: Parameters<typeof waitFor<T>>[1]): Promise<T> =>
  waitFor(what, condition, { timeoutMs: 90_000, everyMs: 300 });
const list = (dir: string): string[] => (existsSync(dir) ? readdirSync(dir) : []);

describe('a build on an installed host', () => {
  // The disk is in memory. A tenth of it is the reserve, and another tenth the bound of a cache.
  const { hosts, at, fleet } = useHosts(1, { diskMiB: 1_000 });
  recoverAfterFailures(hosts);
  /** The longest name that a service can have. */
  const name = 'site-with-the-longest-name1';
  const shell = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);
  const builds = (path = ''): string => state(at(0), `services/${name}/builds/${path}`);
  const cache = '/var/cache/claudecluster';
  let count = 0;

  /** Returns the command that deploys a new version with this script. */
  function deployment(build: string, fields: object = {}, ...flags: string[]): string[] {
    const dir = mkdtempSync(join(at(0).root, 'root/site-'));
    const manifest = { name, run: 'sleep infinity', health: { exec: ['true'] }, soak: '1s', data: ['uploads'], build };
    writeFileSync(join(dir, 'claudecluster.yaml'), stringify({ ...manifest, ...fields }, { lineWidth: 0 }));
    return [
      'claudecluster',
      'deploy',
      dir.slice(at(0).root.length),
      '--version',
      `1.${++count}.0`,
      '--yes',
      '--json',
      ...flags,
    ];
  }
  /** Builds without deploying, and returns the exit code and all output. */
  async function build(script: string, fields?: object): Promise<{ code: number; text: string }> {
    const { code, stdout, stderr } = await at(0).run(deployment(script, fields, '--dry-run'));
    return { code, text: stderr + stdout };
  }
  /** Starts a build that waits after `script` until `resume`. */
  async function pausedBuild(script = ':'): Promise<{ unit: string; ended: Promise<Ran>; resume(): void }> {
    const waits = `${script}\ntouch /tmp/began; for i in $(seq 900); do [ -e /tmp/go ] && break; sleep 0.2; done`;
    const { ended } = startCommand(at(0), deployment(waits, {}, '--dry-run'));
    const id = await until('the build', () => list(builds()).find((one) => existsSync(builds(`${one}/tmp/began`))));
    const resume = (): void => writeFileSync(builds(`${id}/tmp/go`), '');
    // After a failure, the next test must not wait for this build.
    onTestFinished(() => quietly(resume));
    return { unit: `claudecluster-build-${id}@${name}.service`, ended, resume };
  }

  async function waitUntilNothingIsLeft(): Promise<void> {
    const leftovers = `systemctl list-units --all --plain --no-legend 'claudecluster-build-*'
      ps -eo user:32=,args= | grep '^ccb-' || true
      find /run/systemd/system /run/claudecluster-secrets -name '*build-*'
      find /run/claudecluster/runs /var/lib/claudecluster/services/.trash -mindepth 1 -maxdepth 1 2>/dev/null || true`;
    await until('the build to leave nothing', async () => {
      const left = (await shell(leftovers)) + list(builds()).filter((one) => one !== 'cache');
      if (left !== '') throw new Error(left);
      return true;
    });
  }

  /** Another service answers every request meanwhile, and no unit restarts. */
  async function expectNoHarm(work: () => Promise<void>): Promise<void> {
    const units = ['claudecluster.service', unitOf('shop'), unitOf(name)].join(' ');
    const starts = (): Promise<string> => shell(`systemctl show -p InvocationID ${units}; pgrep -x etcd`);
    const before = await starts();
    const traffic = { address: at(0).address, ports: [3000], slowMs: 100, perSecond: 10, atLeast: 10 };
    const [tally] = await underTraffic(fleet(), traffic, () => work().then(waitUntilNothingIsLeft));
    expect(tally?.failures).toEqual([]);
    expect(await starts()).toBe(before);
    await waitUntilHealthy(at(0), 1);
  }

  beforeAll(async () => {
    // These limits protect the machine that runs the tests. Every load below is bounded too.
    at(0).limitMemory(2_000);
    at(0).limitTasks(3_000);
    await deployGood(at(0), { last: echoRoute });
    expectCommitted(resultOf(await at(0).run(deployment('echo first'))));
    expectCommitted(await setSecret(at(0), name, 'LISTED', 'swordfish'));
    expectCommitted(await setSecret(at(0), name, 'UNLISTED', 'canary-secret'));
  });

  it("sees the secrets that it lists and the host's variables, but no other secret, data, release, socket or process", async () => {
    await at(0).ok(['claudecluster', 'run', name, '--', 'sh', '-c', 'echo canary-data > uploads/file']);
    writeFileSync(dataOf(at(0), 'shop', 'file'), 'canary-state');
    await shell(`echo MIRROR=near > /etc/claudecluster/build.env; chmod 600 /etc/claudecluster/build.env
      echo FROM_FILE=canary-env > /etc/claudecluster/services/${name}.env
      for dir in /srv /opt /data /var/www /tmp /var/tmp /dev/shm /run; do mkdir -p $dir; echo canary-file > $dir/wiki; done`);
    const script = `set +e
      echo "user=$(id -un) listed=\${#LISTED} mirror=$MIRROR users=$(ps -eo user:32= | sort -u | xargs)"
      echo "found=$(grep -rsl -D skip 'canar[y]-' $(ls -d /* | grep -vxE '/(usr|bin|sbin|lib|lib64|proc|sys)') /proc/[0-9]*/environ | xargs)."
      echo "state=$(find /var/lib /etc/claudecluster -path ${dirname(buildPath)} -prune -o ! -type d -print 2>/dev/null | xargs)."
      echo "sockets=$(find /run /var /tmp -type s 2>/dev/null | grep -v '^/run/systemd/\\(userdb\\|journal\\)/' | xargs)."
      echo "tmp=$(stat -c %d . /tmp /var/tmp | uniq | wc -l) disk"
      echo "writable=$(for dir in / /usr /etc /run /var /var/lib/claudecluster; do touch $dir/new 2>/dev/null && echo $dir; done)."`;
    const { code, text } = await build(script, { buildSecrets: ['LISTED'] });
    expect(code, text).toBe(0);
    expect(text).toContain(`user=ccb-${name} listed=9 mirror=near users=ccb-${name}\n`);
    expect(text).toContain('tmp=1 disk');
    for (const empty of ['found', 'state', 'sockets']) expect(text).toContain(`${empty}=.`);
    // systemd 252 gives it a writable /run of its own.
    expect(text).toMatch(/writable=(\/run)?\./);
    expect(await shell('find /run -name new')).toBe('');
    await waitUntilNothingIsLeft();
  });

  it('reaches loopback and the network', async () => {
    const script = `curl -sS http://127.0.0.1:3000/ http://${at(0).address}:3000/ | grep -o shop | xargs`;
    expect((await build(script)).text).toContain('shop shop');
  });

  it('fails with the line of an invalid build.env', async () => {
    await shell('printf "A=1\\nexport B=2\\n" > /etc/claudecluster/build.env');
    const { text } = await build('true').finally(() => shell('rm /etc/claudecluster/build.env'));
    expect(text).toMatch(/build\.env is invalid.*line 2: remove/s);
  });

  it('has a strict and valid unit with a low priority, and outlasts an upgrade of the package', async () => {
    const { unit, ended, resume } = await pausedBuild(
      'echo "nice=$(nice) $(ionice) oom=$(cat /proc/self/oom_score_adj)"',
    );
    const watcher = `claudecluster-build-watch@${name}.service`;
    expect(await shell(`systemd-analyze verify --man=no ${unit} ${watcher} claudecluster_builds.slice 2>&1`)).toBe('');
    for (const one of [unit, watcher]) {
      const printed = await shell(`systemd-analyze security --no-pager ${one}`);
      expect(Number(/Overall exposure level for \S+: ([\d.]+)/.exec(printed)?.[1]), printed).toBeLessThanOrEqual(2);
    }
    expect(await property(at(0), unit, 'ControlGroup')).toBe(`/claudecluster_builds.slice/${unit}`);
    // These two have no effect on test hosts.
    expect(await property(at(0), unit, 'IPAddressDeny')).toContain('169.254.0.0/16');
    expect(Number(await property(at(0), unit, 'MemoryMax'))).toBeGreaterThan(2 ** 27);
    expect((await at(0).run(['/usr/lib/claudecluster/service-units', 'may-remove'])).stderr).toContain(
      `a build of ${name}`,
    );
    await at(0).ok(['apt-get', 'install', '-qq', '-y', '--reinstall', '/packages/this.deb']);
    resume();
    expect(await ended).toMatchObject({ code: 0, stderr: expect.stringContaining('nice=10 idle oom=1000') });
  });

  // MemoryMax has no effect on test hosts, so this exhausts the whole host. Each process is smaller than the daemon.
  it('that takes all memory is killed before anything else', () =>
    expectNoHarm(async () => {
      at(0).limitMemory(1_000);
      const script = `for i in $(seq 60); do perl -e '$x = "a" x shift; sleep 40' 25000000 & pids="$pids $!"; done
        for pid in $pids; do wait $pid; done`;
      const { code, text } = await build(script).finally(() => at(0).limitMemory(2_000));
      expect([code === 0, text]).toEqual([false, expect.stringMatching(/memory|without a result|137/)]);
    }));

  it('that hangs ends with its timeout, with the processes that ignore signals or have left its group', () =>
    expectNoHarm(async () => {
      const { text } = await build("trap '' TERM HUP; setsid sleep 200 & sleep 200", { buildTimeout: '3s' });
      expect(text).toContain('buildTimeout');
    }));

  it('that forks without end gets only 2,048 processes', () =>
    expectNoHarm(async () => {
      const forks = 'for (1..2500) { $pid = fork // last; $pid or sleep(60), exit; $n++ } print "forked $n\\n"; exit 1';
      const { text } = await build(`perl -e '${forks}'`);
      expect(Number(/forked (\d+)/.exec(text)?.[1]), text).toBeLessThan(2_048);
    }));

  it('that fills the disk is killed before the disk is full, also while the daemon does not watch', async () => {
    const fill = `set +e; fallocate -l 2G big; for i in $(seq 120); do head -c 10M /dev/zero > ${cache}/$i; done`;
    await expectNoHarm(async () => expect((await build(fill)).text).toContain('disk'));
    await expectNoHarm(async () => {
      // The script stops its program and the test stops the daemon, so only root's watcher is left.
      const later = `(until [ -e /tmp/fill ]; do sleep 0.1; done; kill -STOP $PPID; ${fill}) &`;
      const { unit, ended } = await pausedBuild(later);
      const [id = ''] = /[0-9a-f]{16}/.exec(unit) ?? [];
      const daemon = await property(at(0), 'claudecluster.service', 'MainPID');
      const lowest = await shell(`trap 'kill -CONT ${daemon}' EXIT; kill -STOP ${daemon}
        touch /var/lib/claudecluster/services/${name}/builds/${id}/tmp/fill
        timeout 60 sh -c 'while pgrep -u ccb-${name} >&2; do stat -f -c %a /var/lib/claudecluster; done' 2>/dev/null | sort -n | head -n 1`);
      expect(Number(lowest)).toBeGreaterThan(0);
      expect(await shell(`cat /run/claudecluster-services/${name}/build-${id}.ended`)).toBe('disk\n');
      expect((await ended).code).not.toBe(0);
    });
    expect(list(builds())).toEqual([]);
  });

  it('keeps its cache after a failure and a kill, unless that has grown beyond its bound', async () => {
    const kill = 'kill -KILL $PPID; sleep 20';
    await build(`printf '#!/bin/sh\\necho cached\\n' > ${cache}/tool; chmod +x ${cache}/tool; exit 1`);
    expect((await build(kill)).text).toContain('without a result');
    // The user's number may change.
    await waitUntilNothingIsLeft();
    await shell(`chown -R nobody: /var/lib/claudecluster/services/${name}/builds/cache`);
    expect((await build(`echo "$(${cache}/tool) again"; touch ${cache}/tool`)).text).toMatch(
      /cached again\n(?!.*denied)/s,
    );
    for (const grow of [`head -c 150M /dev/zero > ${cache}/big`, `cd ${cache}; seq 30000 | xargs touch`]) {
      await build(`${grow}; ${kill}`);
      await waitUntilNothingIsLeft();
      expect(list(builds())).toEqual([]);
    }
  });

  it('leaves nothing after a power cut, or after its daemon was killed', async () => {
    const killed = await pausedBuild();
    await at(0).ok(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', 'claudecluster']);
    await killed.ended;
    await waitUntilNothingIsLeft();
    await waitUntilHealthy(at(0), 1);
    await pausedBuild(`mkdir -p locked/in; chmod 0 locked; touch ${cache}/torn`);
    await at(0).cutPower();
    await at(0).boot();
    await waitUntilNothingIsLeft();
    expect(list(builds())).toEqual([]);
    await waitUntilHealthy(at(0), 1);
  });

  it('writes paths into `buildOutput` that work in its release', async () => {
    const script = `mkdir -p out/web; cd out/web; echo found > file; printf '#!/bin/sh\\ncat %s/file\\n' "$PWD" > show; chmod +x show`;
    expectCommitted(resultOf(await at(0).run(deployment(script, { buildOutput: 'out/web' }))));
    expect(await at(0).ok(['claudecluster', 'run', name, '--', './show'])).toBe('found\n');
  });

  it('reuses the files of `install` without a copy, and without what `build` has added', async () => {
    const fields = { install: 'mkdir deps; echo installed > deps/file' };
    const script = 'stat -c "stamp %i %z" deps/file; touch deps/$CLAUDECLUSTER_VERSION';
    const first = await build(script, fields);
    const second = await at(0).run(deployment(script, fields));
    expectCommitted(resultOf(second));
    expect(second.stderr).toContain('reusing the result of `install`');
    expect(second.stderr).toContain(/stamp \d.*/.exec(first.text)?.[0]);
    expect(await at(0).ok(['claudecluster', 'run', name, '--', 'ls', 'deps'])).toBe(`1.${count}.0\nfile\n`);
  });

  it('needs no sandbox without `build`, until a cause for a new `install`', async () => {
    const install = 'mkdir node_modules; cd node_modules; seq 600 | xargs touch; echo "mode $MODE" > mode';
    const deploy = async (...flags: string[]): Promise<string> => {
      const argv = deployment('', { build: undefined, install }, ...flags);
      writeFileSync(join(at(0).root, argv[2] ?? '', 'page'), `${count}\n`);
      const ran = await at(0).run(argv);
      expect(ran.code, ran.stderr).toBe(0);
      return ran.stderr;
    };
    const sandboxes = (): Promise<string> => shell(`ls /run/claudecluster-services/${name} | grep ^build-`);
    await deploy();
    await waitUntilNothingIsLeft();
    const before = await sandboxes();
    expect.soft(await deploy()).toContain('needs no sandbox');
    expect.soft(await sandboxes()).toBe(before);
    const shown = await at(0).ok(['claudecluster', 'run', name, '--', 'cat', 'page', 'node_modules/mode']);
    expect(shown).toBe(`${count}\nmode \n`);

    onTestFinished(() => shell('rm -f /etc/claudecluster/build.env /usr/local/bin/cc').then(() => {}));
    const causes = {
      'umask 077; echo MODE=new > /etc/claudecluster/build.env': '$MODE changed',
      'cp /bin/true /usr/local/bin/cc': "the host's system changed",
      [`rm -r /var/lib/claudecluster/services/${name}/builds/cache`]: 'this host has no earlier result',
    };
    for (const [command, line] of Object.entries(causes)) {
      await waitUntilNothingIsLeft();
      await shell(command);
      expect.soft(await deploy('--dry-run')).toContain(line);
      expect.soft(await deploy('--dry-run')).toContain('needs no sandbox');
    }
    expect(await deploy('--dry-run', '--rebuild')).toContain('--rebuild ignores the cache');
  });

  it('leaves no cache after the removal of its service', async () => {
    await until('the cache', () => existsSync(builds('cache')));
    await at(0).ok(['claudecluster', 'services', 'remove', name, '--yes']);
    await until('the cache to be gone', () => !existsSync(builds()));
    await waitUntilNothingIsLeft();
  });
});

describe('a release that another host has built', () => {
  const { hosts, at, fleet } = useHosts(2, { also: proxyPackages });
  recoverAfterFailures(hosts);
  /** `probe` reads the release, and writes to `writable` and `data`, through the path of the build. */
  const build = `echo "$CLAUDECLUSTER_VERSION" > stamp; mkdir -p cache
    printf '#!/bin/sh -e\\ncd %s\\ntouch cache/$1\\necho $1 $CLAUDECLUSTER_VERSION $(cat stamp) $(node -v) >> uploads/seen\\n' "$PWD" > probe
    chmod +x probe`;
  const manifest = {
    build,
    hosts: ['host1', 'host2'],
    data: ['uploads'],
    writable: ['cache'],
    run: undefined,
    health: undefined,
    processes: {
      web: { run: ['sh', '-c', './probe web && exec node server.js'], health: { exec: ['./probe', 'check'] } },
      worker: { run: ['sh', '-c', './probe worker && exec sleep infinity'] },
    },
    releaseCommand: './probe job',
    schedule: { nightly: { at: '@yearly', run: './probe schedule' } },
  };
  const seenOn = (host: Host): string[] =>
    [
      ...new Set(
        readFileSync(dataOf(host, 'shop', '.claudecluster-data/uploads/seen'), 'utf8')
          .trim()
          .split('\n'),
      ),
    ].sort();

  it('has its own Node.js and the path of its build in every process, side by side and after a rollback', async () => {
    const mirror = await startMirror({ fleet: fleet(), node: [22, 24] });
    onTestFinished(() => mirror.stop());
    for (const host of hosts) await mirror.configure(host);
    const deployWith = async (node: number): Promise<string> => {
      const options = behindProxy('shop.test', { manifest: { ...manifest, overlap: true, runtime: `node ${node}` } });
      const { version } = await deployGood(at(0), options);
      return `${version} ${version} v${node}`;
    };
    const withMajor = (lines: string[]): string[] => lines.map((line) => line.replace(/\.\d+\.\d+$/, ''));
    const old = await deployWith(22);
    expect(hosts.filter((host) => existsSync(state(host, 'services/shop/builds')))).toHaveLength(1);
    await at(0).ok(['claudecluster', 'run', 'shop', '--', './probe', 'run']);
    await at(0).ok(['claudecluster', 'jobs', 'run', 'shop', 'nightly']);
    const roles = ['check', 'job', 'run', 'schedule', 'web', 'worker'];
    expect([...new Set(withMajor(hosts.flatMap(seenOn)))].sort()).toEqual(roles.map((role) => `${role} ${old}`));
    const next = await deployWith(24);
    for (const host of hosts) {
      const seen = withMajor(seenOn(host));
      expect(seen).toEqual(expect.arrayContaining([`web ${old}`, `web ${next}`, `worker ${next}`, `check ${next}`]));
      expect(seen.filter((line) => !line.endsWith(old) && !line.endsWith(next))).toEqual([]);
      writeFileSync(dataOf(host, 'shop', '.claudecluster-data/uploads/seen'), '');
    }
    expectCommitted(await change(at(0), 'rollback', 'shop'));
    for (const host of hosts)
      expect(withMajor(seenOn(host))).toEqual(expect.arrayContaining([`web ${old}`, `worker ${old}`]));
  });
});
