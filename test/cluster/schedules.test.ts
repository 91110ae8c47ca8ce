/** `claudecluster jobs` for a service that has only schedules, on a voter and a worker. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { readTextOrNull } from '../../src/base/files.ts';
import type { ServiceJobs } from '../../src/client/services/jobs-text.ts';
import { type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

const work = tempDir('schedules');
let cluster: DevCluster;
let client: Client;

function deploy(version: string) {
  const path = tempDir('app');
  const job = (name: string, more = {}) => ({ at: '@yearly', run: `sh job.sh ${name}`, ...more });
  const schedule = {
    tick: job('tick', { at: '* * * * *' }),
    greet: job('greet', { timeZone: 'Asia/Tokyo' }),
    broken: job('broken'),
    gated: job('gated'),
    endless: job('endless', { timeout: '1s' }),
    hung: job('hung'),
  };
  writeFileSync(
    join(path, 'claudecluster.yaml'),
    stringify({ name: 'batch', soak: '500ms', env: { WORK: work }, schedule }),
  );
  const script = `echo ${version} >> "$WORK/$1"; echo "hello from $1"
    case $1 in
      broken) exit 3;;
      gated) until [ -e "$WORK/gate" ]; do sleep 0.1; done;;
      endless) exec sleep 600;;
      hung) echo $$ > "$WORK/pid"; exec sleep 600;;
    esac`;
  writeFileSync(join(path, 'job.sh'), script);
  return client.deploy({ name: 'batch', version, path });
}

const startsOf = (name: string): string[] => (readTextOrNull(join(work, name)) ?? '').split('\n').filter(Boolean);
const jobOf = async (name: string): Promise<ServiceJobs> =>
  ((await client.run(['jobs', 'batch', '--json'])).json.at(-1) as ServiceJobs[]).find(
    (one) => one.name === name,
  ) as ServiceJobs;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1, startMs: 180_000 });
  client = clientOf(cluster);
  await deploy('1.0.0');
}, 400_000);
afterAll(() => cluster?.stop());

it('`jobs run` waits for the result, and `jobs` and `logs --job` show it', async () => {
  expect((await client.run(['jobs', 'run', 'batch', 'greet'])).stdout).toMatch(/^greet of batch succeeded on (n1|w1)/);
  expect(startsOf('greet')).toEqual(['1.0.0']);
  expect((await client.run(['jobs', 'batch'])).stdout).toMatch(
    /greet +@yearly +Asia\/Tokyo +\d+-12-31 15:00Z +succeeded/,
  );
  expect((await client.run(['logs', 'batch', '--job', 'greet'])).stdout).toContain('hello from greet');
});

it('a failed run ends `jobs run` with exit code 4, and causes a notification', async () => {
  expect((await client.run(['jobs', 'run', 'batch', 'broken'], 4)).stdout).toContain('exit code 3');
  await eventually('the notification', async () =>
    (await client.run(['notify', 'history'])).stdout.includes('the job broken of batch failed'),
  );
});

it('the host ends a run after its timeout', async () => {
  expect((await client.run(['jobs', 'run', 'batch', 'endless'], 4)).stdout).toMatch(/time/);
});

it('`jobs stop` ends the process of a run that hangs, and a second one changes nothing', async () => {
  await client.run(['jobs', 'run', 'batch', 'hung', '--detach']);
  const pid = await eventually('the run to start', async () => startsOf('pid')[0]);
  expect((await client.run(['jobs', 'run', 'batch', 'hung'], 3)).stderr).toContain('jobs stop batch hung');
  expect((await client.run(['jobs', 'stop', 'batch', 'hung'])).stdout).toContain('stopped before it finished');
  expect(existsSync(`/proc/${pid}`)).toBe(false);
  expect((await client.run(['jobs', 'stop', 'batch', 'hung'])).stdout).toContain('is not running');
  expect((await client.run(['jobs', 'batch'])).stdout).toMatch(/hung +failed .* stop requested by /);
});

it('a run outlasts a deployment, and the next one has the new release', async () => {
  await client.run(['jobs', 'run', 'batch', 'gated', '--detach']);
  await deploy('2.0.0');
  expect((await client.run(['jobs', 'run', 'batch', 'gated'], 3)).stderr).toContain('has not ended');
  writeFileSync(join(work, 'gate'), '');
  await eventually('the first run to succeed', async () => (await jobOf('gated')).totals.succeeded === 1);
  await client.run(['jobs', 'run', 'batch', 'gated']);
  expect(startsOf('gated')).toEqual(['1.0.0', '2.0.0']);
});

it('a deployer pauses and resumes a job, and a viewer only lists it', async () => {
  const as = async (role: string): Promise<Client> => {
    const file = join(cluster.dir, `${role}.yaml`);
    writeFileSync(file, (await client.run(['operator', 'create', `a-${role}`, '--role', role])).stdout, {
      mode: 0o600,
    });
    return clientOf(cluster, file);
  };
  const [deployer, viewer] = [await as('deployer'), await as('viewer')];
  await deployer.run(['jobs', 'pause', 'batch', 'greet']);
  expect((await viewer.run(['jobs'])).stdout).toMatch(/batch +greet .* paused/);
  expect((await viewer.run(['jobs', 'resume', 'batch', 'greet'], 1)).stderr).toContain('viewer');
  expect((await deployer.run(['jobs', 'resume', 'batch', 'greet'])).stdout).toContain('Next: ');
  expect((await deployer.run(['jobs', 'run', 'batch', 'gret'], 2)).stderr).toContain('batch has no schedule gret');
});

it('a job that is due every minute starts once for each due time', async () => {
  await eventually('a due time', async () => (await jobOf('tick')).totals.succeeded > 0);
  await client.run(['jobs', 'pause', 'batch', 'tick']);
  const { totals } = await eventually('its runs to end', async () => {
    const job = await jobOf('tick');
    return job.runs.every(({ state }) => state !== 'running') && job;
  });
  expect(startsOf('tick')).toHaveLength(totals.succeeded);
});
