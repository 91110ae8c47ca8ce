/** How a service's processes run in `dev up`: writable directories, variables, output and the order of a stop. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Application, application, type Client, clientOf, eventually, get } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';

let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
}, 400_000);
afterAll(() => cluster?.stop());

/** It runs the script in the query of a request, and answers with the output. */
function shellServer(version: string, manifest: Record<string, unknown>): Application {
  const after = `import { exec } from 'node:child_process';
    server.removeAllListeners('request').on('request', (request, response) => {
      const script = new URL(request.url, 'http://localhost').searchParams.get('script') ?? 'true';
      exec(script, (_, stdout, stderr) => response.end(stdout + stderr));
    });
    (await import('node:fs')).appendFileSync('/dev/stdout', 'opened by path\\n');`;
  return application('node', version, { manifest, after });
}

async function inside(app: Application, script: string): Promise<string> {
  const [url] = await client.runsOn(app, ['n1']);
  return get(`${url}/?${new URLSearchParams({ script })}`);
}

function site(version: string): Application {
  const app = shellServer(version, {
    name: 'site',
    writable: ['cache'],
    data: ['storage'],
    requires: ['DB'],
    env: { DB: { expand: '$STATE_DIRECTORY/db' } },
    releaseCommand: ['sh', '-c', 'echo "$CLAUDECLUSTER_VERSION" > cache/job'],
  });
  for (const dir of ['cache', 'storage/logs']) mkdirSync(join(app.path, dir), { recursive: true });
  writeFileSync(join(app.path, 'cache/page'), version);
  return app;
}

it('a release changes its own copy of a writable directory, and gets its variables', async () => {
  const [first, second] = [site('1.0.0'), site('2.0.0')];
  await client.deploy(first);
  expect(await inside(first, 'echo " changed" >> cache/page; cat cache/job cache/page; ls storage/')).toBe(
    '1.0.0\n1.0.0 changed\nlogs',
  );
  const { release } = await client.show('site');
  expect(
    await inside(first, 'for name in SERVICE RELEASE NODE ADDRESS; do printenv CLAUDECLUSTER_$name; done; echo $DB'),
  ).toBe(['site', release?.buildHash, 'n1', '127.0.0.1', join(cluster.dir, 'n1/service-state/site/db')].join('\n'));
  expect((await client.run(['logs', 'site'])).stdout).toContain('opened by path');
  await client.deploy(second);
  expect(await inside(second, 'cat cache/page')).toBe('2.0.0');
  await client.run(['rollback', 'site', '--yes']);
  expect(await inside(first, 'cat cache/page')).toBe('1.0.0 changed');
});

it('a release that changed its own files is reported with their directory', async () => {
  const first = shellServer('1.0.0', { name: 'blog' });
  await client.deploy(first);
  await inside(first, 'chmod u+w . && touch cache.json');
  await client.deploy(shellServer('2.0.0', { name: 'blog' }));
  await eventually('the refusal', async () => {
    const { stdout, stderr } = await cluster.cli(['rollback', 'blog', '--dry-run']);
    return /blog 1.0.0 has changed on its disk.*1 entry that is not part of the release.*`writable`/s.test(
      stdout + stderr,
    );
  });
});

it.each([
  ['has exited', 'sleep 0.5; note "main exits"; exit', 'main QUIT\nmain exits\nchild TERM\n'],
  ['still runs after half of `stop`', ':', 'main QUIT\nchild TERM\n'],
])('a stop signals the main process first, and the others when it %s', async (_when, onQuit, signals) => {
  const before = `note() { echo "$1" >> "$STATE_DIRECTORY/signals"; }
    : > "$STATE_DIRECTORY/signals"
    (trap 'note "child TERM"' TERM; while :; do sleep 0.1; done) &
    trap 'note "main TERM"' TERM
    trap 'note "main QUIT"; ${onQuit}' QUIT
    while :; do sleep 0.1; done`;
  await client.deploy(
    application('shell', '1.0.0', {
      manifest: { name: 'worker', stop: '4s', stopSignal: 'QUIT', health: undefined },
      before,
    }),
  );
  await client.run(['stop', 'worker', '--yes']);
  expect(readFileSync(join(cluster.dir, 'n1/service-state/worker/signals'), 'utf8')).toBe(signals);
});
