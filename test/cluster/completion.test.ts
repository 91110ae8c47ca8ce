/** A user presses Tab in real shells, on a laptop that reaches its cluster through a real sshd. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { application, clientOf, eventually } from '../support/applications.ts';
import { cliOk, dist } from '../support/cli.ts';
import { condaProgram } from '../support/conda.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { processesUsing } from '../support/processes.ts';
import { type Sshd, startSshd } from '../support/sshd.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { openTerminal, type Terminal } from '../support/terminal.ts';

const home = tempDir('completion');
const cache = join(home, 'cache');
const asked = join(home, 'asked');
let cluster: DevCluster;
let sshd: Sshd;
let env: Record<string, string>;

const shells = {
  bash: { argv: () => ['/bin/bash', '--norc'], load: 'source <(claudecluster completion bash)' },
  zsh: {
    argv: () => [condaProgram('zsh', '5.9', 'zsh'), '-f'],
    // As the package installs it.
    load: 'claudecluster completion zsh > ~/bin/_claudecluster; fpath+=(~/bin); autoload compinit; compinit -uD',
  },
  fish: {
    // It would wait for a terminal's answers, and would suggest earlier lines.
    argv: () => [condaProgram('fish', '4.6', 'fish'), '--no-config', '--features', 'no-query-term'],
    load: 'set fish_autosuggestion_enabled 0; claudecluster completion fish | source',
  },
};

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  await clientOf(cluster).deploy(application('node', '1.0.0', {}));
  sshd = await startSshd(cluster.nodes.map(({ address }) => address));
  const bin = join(home, 'bin');
  mkdirSync(bin);
  // The line that the user has completed ends in `typed`, and is printed instead of run.
  const program = `case "$*" in *typed) echo "<$*>" ;; *) exec ${process.execPath} ${join(dist, 'index.js')} "$@" ;; esac`;
  writeFileSync(join(bin, 'claudecluster'), `#!/bin/sh\n${program}\n`, { mode: 0o755 });
  writeFileSync(join(bin, 'askpass'), `#!/bin/sh\ntouch ${asked}\n`, { mode: 0o755 });
  writeFileSync(join(sshd.dir, 'extra_config'), 'Host locked-jump\n ProxyJump locked\n');
  writeFileSync(
    join(home, 'ann.yaml'),
    (await clientOf(cluster).run(['operator', 'create', 'ann', '--role', 'viewer'])).stdout,
  );
  env = {
    PATH: `${bin}:${sshd.path}:/usr/bin:/bin`,
    HOME: home,
    XDG_CONFIG_HOME: join(home, 'config'),
    XDG_CACHE_HOME: cache,
    CLAUDECLUSTER_CLUSTER: 'server',
    DISPLAY: 'none',
    SSH_ASKPASS: join(bin, 'askpass'),
  };
  for (const destination of ['server', 'locked', 'locked-jump', 'unknown-key', 'down'])
    await cliOk(['clusters', 'add', destination, 'ann.yaml', '--ssh', destination], { cwd: home, env });
}, 300_000);
beforeEach(() => rmSync(cache, { recursive: true, force: true }));
afterAll(async () => {
  await sshd?.stop();
  await cluster?.stop();
  removeDir(home);
}, 120_000);

async function openShell(name: keyof typeof shells): Promise<Terminal> {
  const terminal = openTerminal(shells[name].argv(), { cwd: home, env });
  terminal.type(`${shells[name].load}; claudecluster typed\r`);
  await terminal.waitFor('<typed>');
  return terminal;
}

/** Types the keys, and waits for the line that the shell makes of them. */
async function expectLine(terminal: Terminal, keys: string, line: string): Promise<void> {
  terminal.type(`claudecluster ${keys} typed\r`);
  await terminal.waitFor(`<${line} typed>`, 30_000);
}

const refreshEnded = () =>
  eventually('the refresh to end', () => !processesUsing(cache).some(({ argv }) => argv.includes('refresh')));

describe.each(['bash', 'zsh', 'fish'] as const)('%s', (shell) => {
  it('completes commands, services, nodes and files, with one login', async () => {
    const terminal = await openShell(shell);
    const earlier = sshd.connections();
    await expectLine(terminal, 'secre\t', 'secrets');
    await expectLine(terminal, 'deploy ann.y\t', 'deploy ann.yaml');
    expect(sshd.connections()).toBe(earlier);
    // On a busy machine, the names arrive after the first Tab.
    await expectLine(terminal, 'logs x\t', 'logs x');
    await refreshEnded();
    await expectLine(terminal, 'logs \t', 'logs shop');
    await expectLine(terminal, 'snapshots save s\t--node \t', 'snapshots save shop --node n1');
    await expectLine(terminal, 'logs shop --node=\t', 'logs shop --node=n1');
    await expectLine(terminal, 'nodes label \t', 'nodes label n1');
    await expectLine(terminal, 'logs shop --foll\t', 'logs shop --follow');
    await expectLine(terminal, 'logs ann.y\t', 'logs ann.y');
    expect(sshd.connections()).toBe(earlier + 1);
  });

  it.each(['locked', 'locked-jump', 'unknown-key', 'down'])('asks and prints nothing for %s', async (destination) => {
    const terminal = await openShell(shell);
    const earlier = sshd.connections();
    for (const _ of ['first', 'again']) {
      await expectLine(terminal, `logs --cluster ${destination} s\t`, `logs --cluster ${destination} s`);
      await refreshEnded();
    }
    expect(terminal.text()).not.toMatch(/passphrase|Are you sure|denied|refused|error|Using/i);
    expect([existsSync(asked), sshd.connections() - earlier]).toEqual([false, destination === 'down' ? 0 : 1]);
  });
});
