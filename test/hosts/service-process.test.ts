/** How a service's processes run on one host: writable directories, variables, output and the order of a stop. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { state, useHosts } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  change,
  deploy,
  expectCommitted,
  recoverAfterFailures,
  setSecret,
  unitOf,
  writeApp,
} from './support/services.ts';

const { hosts, at } = useHosts(1);
recoverAfterFailures(hosts);

let host: Host;
beforeAll(async () => {
  host = at(0);
  // Unlike the overlay of a test host, a tmpfs supports ID-mapped mounts, as the file systems of real hosts do.
  await host.ok(['mount', '-t', 'tmpfs', '-o', 'mode=0700', 'state', '/var/lib/private']);
});

const stateOf = (name: string, file: string): Promise<string> =>
  host.ok(['cat', `/var/lib/private/claudecluster-services/${name}/${file}`]);
const logsOf = (name: string): Promise<string> => host.ok(['claudecluster', 'logs', name]);

function withFiles(app: App, files: Record<string, string>): App {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(host.root, app.dir, path)), { recursive: true });
    writeFileSync(join(host.root, app.dir, path), text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
  return app;
}

/** Runs a script in the service's own sandbox, and returns its output. */
async function inside(port: number, script: string): Promise<string> {
  return (await host.ok(['curl', '--silent', '--data-binary', script, `http://127.0.0.1:${port}/`])).trim();
}
const shellServer = `import { exec } from 'node:child_process';
  server.removeAllListeners('request').on('request', async (request, response) => {
    const script = (await request.toArray()).join('') || 'true';
    exec(script, (_, stdout, stderr) => response.end(stdout + stderr));
  });`;

/** Its job and its check write to `build/cache` too. */
function site(page: string): App {
  const append = (who: string): string[] => [
    'sh',
    '-c',
    `echo "$CLAUDECLUSTER_NODE $CLAUDECLUSTER_VERSION $URL" > build/cache/${who} && echo ${who} >> /dev/stderr`,
  ];
  const manifest = {
    name: 'site',
    port: 3001,
    writable: ['build/cache'],
    data: ['storage'],
    releaseCommand: append('job'),
    health: { exec: ['sh', '-c', `curl --silent "127.0.0.1:$PORT" && ${append('check')[2]}`] },
    requires: ['URL'],
    env: {
      URL: { expand: 'db://$PASSWORD@$CLAUDECLUSTER_ADDRESS:$PORT' },
      PATH: { expand: 'build/cache:$PATH' },
      DB: { expand: '$STATE_DIRECTORY/db' },
      PLAIN: '$HOME',
    },
  };
  const last = `${shellServer} fs.appendFileSync('/dev/stdout', 'opened by path\\n');`;
  const app = writeApp(host, { manifest, last });
  mkdirSync(join(host.root, app.dir, 'storage/logs'), { recursive: true });
  return withFiles(app, { 'build/cache/page': page, 'build/cache/tool': '#!/bin/sh\necho tool runs' });
}

it('a release, its job and its check share its own copy of a writable directory, and get their variables', async () => {
  const password = `pa$s & "it's"`;
  expectCommitted(await setSecret(host, 'site', 'PASSWORD', password));
  const first = site('first');
  const result = await deploy(host, first);
  expectCommitted(result);
  expect(result.jobs?.releaseCommand?.lines).toEqual(['job']);
  const line = `host1 ${first.version} db://${password}@${host.address}:3001`;
  expect(await inside(3001, 'cd build/cache; cat job check; echo " changed" >> page; cat page')).toBe(
    `${line}\n${line}\nfirst changed`,
  );
  expect(await inside(3001, 'echo $CLAUDECLUSTER_SERVICE $DB $PLAIN; ls storage/')).toBe(
    'site /var/lib/claudecluster-services/site/db $HOME\nlogs',
  );
  expect(await inside(3001, 'test "$(basename "$(pwd -P)")" = "$CLAUDECLUSTER_RELEASE" && echo same')).toBe('same');
  expect(await inside(3001, 'tool; cp build/cache/tool storage/; storage/tool')).toBe('tool runs\ntool runs');
  expect(await inside(3001, 'touch build/other')).toMatch(/Read-only file system/);
  expect(await logsOf('site')).toContain('opened by path');

  // systemd follows a link in the source of a mount, so one to /etc would be mounted writable at the next start.
  const source = '../../writable/$CLAUDECLUSTER_RELEASE/build/cache';
  const replace = (path: string): string =>
    `mv ${path} ${path}.old || rmdir ${path}; ln -sT /etc ${path} && echo replaced`;
  for (const path of [source, dirname(source), '../../writable', 'build/cache', 'build/cache/../cache'])
    expect(await inside(3001, replace(path))).not.toContain('replaced');
  expect(await host.ok(['find', '/var/lib/claudecluster/services/site/writable', '-type', 'l'])).toBe('');

  expectCommitted(await deploy(host, site('second')));
  expect(await inside(3001, 'cat build/cache/page')).toBe('second');
  expectCommitted(await change(host, 'rollback', 'site'));
  expect(await inside(3001, 'cat build/cache/page')).toBe('first changed');
});

it('a writable copy survives a reboot and a change of its user, and is deleted with the service', async () => {
  expectCommitted(await setSecret(host, 'site', 'PASSWORD', 'another one'));
  expectCommitted(await deploy(host, site('third')));
  const hostile =
    'mkdir -p locked/in; touch locked/in/file; chmod 1777 locked/in; chmod 0 locked; ln -s /etc/hostname link';
  expect(await inside(3001, `cd build/cache; echo kept > page; ${hostile}`)).toBe('');
  const copies = '/var/lib/claudecluster/services/site/writable';
  await host.ok(['sh', '-c', `chown -Rh 61999:61999 ${copies}/*/build/cache`]);
  // The tmpfs ends with the boot, and a service does not start without its data.
  await host.ok(['cp', '-aT', '/var/lib/private', '/root/states']);
  await host.reboot();
  await host.ok(['mount', '-t', 'tmpfs', '-o', 'mode=0700', 'state', '/var/lib/private']);
  await host.ok(['cp', '-aT', '/root/states', '/var/lib/private']);
  await host.ok(['systemctl', 'restart', unitOf('site')]);
  const page = (): Promise<string> => inside(3001, 'cd build/cache; echo again >> page; cat page');
  expect(await waitFor('the service', page, { timeoutMs: 60_000 })).toBe('kept\nagain');
  await waitFor('the daemon', () => host.ok(['claudecluster', 'services']), { timeoutMs: 60_000 });
  expectCommitted(await change(host, 'services', 'remove', 'site'));
  await waitFor('the files to be deleted', () => !existsSync(state(host, 'services/site')), { timeoutMs: 60_000 });
  expect(await host.ok(['stat', '-c', '%U', '/etc/hostname'])).toBe('root\n');
});

/** Both processes record their signals. The main process exits after `mainExits`, the child never. */
function worker(manifest: object, mainExits: string): App {
  const script = `#!/bin/sh
    note() { echo "$1" >> "$STATE_DIRECTORY/signals"; }
    : > "$STATE_DIRECTORY/signals"
    (trap 'note "child TERM"' TERM; while :; do sleep 0.1; done) &
    trap 'note "main TERM"' TERM
    trap 'note "main QUIT"; ${mainExits}' QUIT
    while :; do sleep 0.1; done`;
  const fields = { name: 'worker', run: './work', port: undefined, health: undefined, stopSignal: 'QUIT', ...manifest };
  return withFiles(writeApp(host, { manifest: fields }), { work: script });
}

it('a stop signals the main process first, the others when it has exited, and kills them after `stop`', async () => {
  expectCommitted(await deploy(host, worker({ stop: '4s' }, 'sleep 0.5; note "main exits"; echo last words; exit')));
  await host.ok(['systemctl', 'stop', unitOf('worker')]);
  expect(await stateOf('worker', 'signals')).toBe('main QUIT\nmain exits\nchild TERM\n');
  expect(await host.ok(['journalctl', '-u', unitOf('worker')])).toContain('(work) with signal SIGKILL');
  expect(await logsOf('worker')).toContain('last words');
});

it('the others get SIGTERM while the main process still runs, which gets no second signal', async () => {
  expectCommitted(await deploy(host, worker({ stop: '3s' }, ':')));
  await host.ok(['systemctl', 'stop', unitOf('worker')]);
  expect(await stateOf('worker', 'signals')).toBe('main QUIT\nchild TERM\n');
});
