/** Checks the package's units and scripts for mistakes that would take hours to show on a real host. */

import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { programLimitMs } from '../base/program-limit.ts';
import { layersMax } from '../release/layers.ts';
import { defaultSelfTestMs } from '../release/self-test.ts';

const files = join(import.meta.dirname, '../../packaging/files');
const units = readdirSync(join(files, 'systemd')).filter((name) => !name.endsWith('.d'));
const textOf = (unit: string): string => readFileSync(join(files, 'systemd', unit), 'utf8');
/** Returns a unit's settings, without its comments and descriptions. */
const settings = (unit: string): string[] =>
  textOf(unit)
    .split('\n')
    .filter((line) => /^[A-Z]/.test(line) && !line.startsWith('Description='));

describe('a unit of the package', () => {
  it('never stops watching a path because of a rate limit', () => {
    for (const unit of units.filter((name) => name.endsWith('.path'))) {
      expect(settings(unit), unit).toContain('TriggerLimitIntervalSec=0');
      expect(settings(unit.replace('.path', '.service')), unit).toContain('StartLimitIntervalSec=0');
    }
  });

  it('times out a start that hangs', () => {
    for (const unit of units) expect(settings(unit), unit).not.toContain('TimeoutStartSec=infinity');
  });

  it.each([
    ['start@', programLimitMs],
    ['adopted-start@', programLimitMs],
    ['proxy-setup', 3 * programLimitMs],
    ['self-test@', defaultSelfTestMs],
  ])('outlasts the limits of its program, which can say what hangs: %s', (name, innerMs) => {
    const minutes = /^(?:TimeoutStart|RuntimeMax)Sec=(\d+)min$/m.exec(textOf(`claudecluster-${name}.service`))?.[1];
    expect(Number(minutes) * 60_000).toBeGreaterThan(innerMs);
  });

  it.each(['guard', 'helper', 'queue@', 'start@', 'adopted-start@', 'watch@'])(
    'that rolls back keeps its memory on a full host: %s',
    (name) => {
      const unit = `claudecluster-${name}.service`;
      // An instance of a template is in a slice below system.slice, and is protected only as far as that slice.
      const slice = /^Slice=(system-[^-]+\.slice)$/m.exec(textOf(unit))?.[1];
      expect(slice !== undefined).toBe(name.endsWith('@'));
      expect(settings(slice ?? unit)).toContain('MemoryMin=96M');
    },
  );

  it('allows enough connections for all running and exiting tasks', () => {
    const most = /^MaxConnections=(\d+)$/m.exec(textOf('claudecluster-task.socket'))?.[1];
    expect(Number(most)).toBeGreaterThanOrEqual(2 * 32);
  });

  it('sandboxes a self-test like any other command', () => {
    const sandbox = (unit: string): string[] => settings(unit).filter((line) => !line.startsWith('RuntimeMaxSec='));
    expect(sandbox('claudecluster-self-test@.service')).toEqual(sandbox('claudecluster-task@.service'));
  });

  it("runs a health check and a job with the service's user and sandbox", () => {
    const sandbox = (unit: string): string[] => settings(unit).slice(settings(unit).indexOf('DynamicUser=yes'));
    expect(sandbox('claudecluster-check@.service')).toContain('User=ccs-%i');
    expect(sandbox('claudecluster-check@.service')).toEqual(sandbox('claudecluster-service@.service'));
    // A job runs another release than `web`.
    const withOwnLayers = sandbox('claudecluster-service@.service').map((line) =>
      line.replaceAll('layers.web', 'layers.job'),
    );
    expect(sandbox('claudecluster-job@.service')).toEqual(withOwnLayers);
    expect(withOwnLayers.filter((line) => line.includes('layers.job'))).toHaveLength(layersMax);
    expect(textOf('claudecluster-job@.service')).not.toMatch(/^Exec\w+=\W*[+!]/m);
  });

  it("gives root's commands in a service's unit neither its environment nor its working directory", () => {
    expect(textOf('claudecluster-service@.service')).not.toMatch(/^(Environment|WorkingDirectory)/m);
  });

  it('that listens or watches is started with the node, enabled by the package, and disabled with it', () => {
    const started = textOf('claudecluster.service');
    const [installs, removes] = ['postinst', 'prerm'].map((name) => readFileSync(join(files, 'debian', name), 'utf8'));
    // The sockets for adopted units, the proxy and assets run only on a host that needs them.
    for (const unit of units.filter((name) => /(?<!@|adopted|proxy|assets)\.(path|socket)$/.test(name))) {
      expect(started).toMatch(new RegExp(`^Wants=.*${unit}`, 'm'));
      expect(installs).toContain(unit.replace('claudecluster-', ''));
      expect(removes).toContain(unit);
    }
  });

  it('that listens for requests of assets starts and stops with the proxy', () => {
    expect(settings('claudecluster-proxy.service')).toContain('Wants=claudecluster-assets.socket');
    expect(settings('claudecluster-assets.socket')).toContain('PartOf=claudecluster-proxy.socket');
  });
});

it("needrestart restarts none of the package's units", () => {
  expect(readFileSync(join(files, 'needrestart.conf'), 'utf8')).toMatch(
    /^\$nrconf\{override_rc\}\{qr\(\^claudecluster\)\} = 0;$/m,
  );
});

describe("the guard's script", () => {
  const dir = tempDir('guard-script');
  afterAll(() => removeDir(dir));

  /** Runs the script with a hanging guard and a `timeout` that expires immediately. Returns the calls in order. */
  function run(subcommand: string): { code: number | null; called: string[] } {
    const [home, bin, log] = [join(dir, subcommand), join(dir, 'bin'), join(dir, `${subcommand}.log`)];
    const program = (path: string, text: string): void => {
      writeFileSync(path, `#!/bin/sh\n${text}\n`);
      chmodSync(path, 0o755);
    };
    for (const one of [join(home, 'previous'), bin]) mkdirSync(one, { recursive: true });
    program(join(bin, 'timeout'), 'shift 2; LIMITED=yes exec "$@"');
    program(join(home, 'node'), `echo "current \${LIMITED:-no}" >> ${log}; exit \${LIMITED:+124}`);
    program(join(home, 'previous/node'), `echo "previous \${LIMITED:-no}" >> ${log}`);
    const script = readFileSync(join(files, 'lib/guard'), 'utf8')
      .replaceAll('/usr/lib/claudecluster', home)
      .replaceAll('/run/claudecluster', home);
    const { status: code } = spawnSync('sh', ['-c', script, 'guard', subcommand], {
      env: { PATH: `${bin}:/usr/bin:/bin` },
    });
    return { code, called: readFileSync(log, 'utf8').trim().split('\n') };
  }

  it.each(['start', 'ended'])('kills a hanging guard and runs the previous one: %s', (subcommand) => {
    expect(run(subcommand)).toEqual({ code: 0, called: ['current yes', 'previous yes'] });
  });

  it('sets no time limit for watching a trial', () => {
    expect(run('watch')).toEqual({ code: 0, called: ['current no'] });
  });
});
