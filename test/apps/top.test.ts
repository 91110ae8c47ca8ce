/** `status` leads to three planted faults of Django's admin site on an installed host, and the page shows them. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import type { TopView } from '../../src/ports/top.ts';
import { useHosts } from '../hosts/support/cluster.ts';
import { callTool } from '../hosts/support/mcp.ts';
import { waitFor } from '../support/wait.ts';
import { djangoPackages, djangoProject } from './support/django.ts';
import { type Project, typeIn } from './support/project.ts';

const { at } = useHosts(1, { also: [...djangoPackages, 'haproxy'], privateNetworks: true });
const minuteMs = 60_000;
let project: Project;

const type = (command: string, exitCode = 0) => typeIn(at(0), project, ['sh', '-c', command], exitCode);
const top = async (...args: string[]): Promise<TopView> =>
  JSON.parse(await at(0).ok(['claudecluster', 'top', '--json', ...args]));
const psql = ['claudecluster', 'run', 'shop', '--', 'psql', '-Atc'];
const visit = (script: string) =>
  at(0).ok([
    'sh',
    '-ec',
    `ask() { curl -fsSkL -b /root/jar -c /root/jar -e https://shop.test/ --resolve '*:443:127.0.0.1' "$@"; }\n${script}`,
  ]);

/**
 * Begins with `status`, and types the first `top` that each output names, until one shows the cause. Returns that
 * output, and fails if it takes more than three commands.
 */
async function walkTo(cause: RegExp): Promise<string> {
  let shown = await type('claudecluster status');
  for (let typed = 1; typed < 3 && !cause.test(shown); typed++) {
    const [next] = /claudecluster top\b.*/.exec(shown) ?? expect.unreachable(`nothing leads on from:\n${shown}`);
    shown = await type(next);
  }
  expect(shown).toMatch(cause);
  return shown;
}

/** The service's page in `claudecluster ui`. */
async function readPage(): Promise<string> {
  const [file, ...args] = at(0).command(['timeout', '120', 'claudecluster', 'ui', '--json']);
  const ui = spawn(file, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  onTestFinished(() => void ui.kill());
  const [link] = await once(createInterface(ui.stdout), 'line');
  const { origin, hash } = new URL(JSON.parse(link).url);
  const curl = ['curl', '-fsS', '-b', '/root/ui-jar', '-c', '/root/ui-jar'];
  await at(0).ok([...curl, '--data', `code=${hash.slice(1)}`, `${origin}/login`]);
  const read = async () => {
    const page = await at(0).ok([...curl, `${origin}/services/shop`]);
    return page.includes('Processor (cores)') && page;
  };
  return waitFor('the figures', read, { timeoutMs: minuteMs, everyMs: 1_000 });
}

beforeAll(async () => {
  project = await djangoProject(at(0));
  await project.sh('rm -rf .venv db.sqlite3');
  project.write(
    'shop/settings.py',
    `${project.read('shop/settings.py')}
import dj_database_url
DEBUG, ALLOWED_HOSTS, DATABASES = False, ["*"], {"default": dj_database_url.config()}`,
  );
  project.write(
    'worker.py',
    `import os, time
while True: os.path.exists(os.environ["STATE_DIRECTORY"] + "/spin") or time.sleep(1)`,
  );
  project.write(
    'claudecluster.yaml',
    `name: shop
run: gunicorn shop.wsgi --bind 127.0.0.1:$PORT --workers 4 --timeout 300
domain: shop.test
soak: 1s
watch: off
database: postgres
env: {DJANGO_SUPERUSER_PASSWORD: only-a-test}
processes: {worker: {run: python3 worker.py, count: 6}}
releaseCommand: python3 manage.py migrate`,
  );
  await type('claudecluster deploy --yes --version 1.0.0');
  await type(
    'claudecluster run shop -- python3 manage.py createsuperuser --noinput --username ann --email a@shop.test',
  );
  await visit(`ask -o /dev/null https://shop.test/admin/
    token=$(awk '/csrftoken/ { print $7 }' /root/jar)
    ask -d "csrfmiddlewaretoken=$token&username=ann&password=only-a-test" https://shop.test/admin/login/?next=/admin/`);
}, 10 * minuteMs);

it('leads to the page and the query that lack an index', async () => {
  await at(0).ok([
    ...psql,
    `ALTER TABLE django_session DROP CONSTRAINT django_session_pkey;
    DO $$ DECLARE name text; BEGIN
      FOR name IN SELECT indexname FROM pg_indexes WHERE tablename = 'django_session' LOOP EXECUTE 'DROP INDEX ' || name; END LOOP;
    END $$;
    INSERT INTO django_session SELECT md5(n::text), '', now() + '1 day' FROM generate_series(1, 1000000) n`,
  ]);
  await visit('for n in $(seq 60); do ask -o /dev/null https://shop.test/admin/auth/user/1/change/; done');
  const shown = await walkTo(/^6\d .* FROM "django_session" WHERE .*"session_key" = \$2/m);
  expect(shown).toMatch(/^PAGE .*\nGET \/admin\/auth\/user\/:id\/change\/ +60 /m);
});

it('leads to a worker that spins, and still shows it after a restart of the daemon', async () => {
  await type(`claudecluster run shop -- sh -c 'touch "$STATE_DIRECTORY/spin"'`);
  await waitFor('the worker', async () => (await top('shop')).processes[0]?.process === 'worker', {
    timeoutMs: 2 * minuteMs,
    everyMs: 5_000,
  });
  await walkTo(/^PROCESS .*\nworker /m);
  await at(0).ok(['systemctl', 'restart', 'claudecluster']);
  await waitFor('the daemon', async () => (await at(0).run(['claudecluster', 'top'])).code === 0, {
    timeoutMs: minuteMs,
  });
  expect(await type('claudecluster top shop --since 1h')).toMatch(/^PROCESS .*\nworker .*django_session/ms);
});

it('leads to the holder of a lock and how to end it, which the page and MCP show too', async () => {
  await type(`claudecluster run shop --detach -- sh -c "(echo 'BEGIN; LOCK auth_user;'; sleep 600) | psql"`);
  const isLocked = async () =>
    (await at(0).ok([...psql, "SELECT 1 FROM pg_stat_activity WHERE state ~ 'in transaction'"])) !== '';
  await waitFor('the lock', isLocked, { timeoutMs: minuteMs });
  const blocked = visit('ask --max-time 200 https://shop.test/admin/');
  await waitFor('the wait', async () => (await top('shop')).details?.locks.length === 1, { timeoutMs: minuteMs });
  const shown = await walkTo(/holds a lock \(idle in transaction.*LOCK auth_user.*\n.*\n.*FROM "auth_user"/);
  const ofAll = await type('claudecluster top');
  expect.soft(ofAll).toContain('1 session of shop waits for a lock now');
  expect.soft(ofAll).not.toContain('auth_user');
  expect.soft(await callTool(at(0), 'service_top', { service: 'shop' })).toMatchObject({
    services: [{ service: 'shop', lockWaits: 1 }],
    details: { locks: [{ blocker: { query: expect.stringContaining('LOCK auth_user') } }] },
  });

  const page = await readPage();
  for (const cause of ['django_session', '>worker<', 'LOCK auth_user']) expect(page).toContain(cause);
  await type(/to end it: (.*)/.exec(shown)?.[1] ?? 'false');
  expect(await blocked).toContain('Site administration');
});

it('reports a host whose processes keep waiting, with the largest user', { timeout: 10 * minuteMs }, async () => {
  const isReported = async () => (await at(0).ok(['claudecluster', 'status'])).includes('node.overloaded');
  await waitFor('the condition', isReported, { timeoutMs: 8 * minuteMs, everyMs: 10_000 });
  expect(await type('claudecluster status --check', 5)).toMatch(/waiting for the processor.*is worker of shop/);
  await type(`claudecluster run shop -- sh -c 'rm "$STATE_DIRECTORY/spin"'`);
});

it('says that PostgreSQL does not answer, or is not running', async () => {
  const unit = 'claudecluster-postgres@shop.service';
  const untilRemarked = (remark: string) =>
    waitFor(remark, async () => (await type('claudecluster top shop')).includes(remark), {
      timeoutMs: minuteMs,
      everyMs: 2_000,
    });
  await at(0).ok(['systemctl', 'kill', '--signal=STOP', unit]);
  await untilRemarked('PostgreSQL cannot be asked').finally(() =>
    at(0).ok(['systemctl', 'kill', '--signal=CONT', unit]),
  );
  await at(0).ok(['systemctl', 'stop', unit]);
  await untilRemarked('PostgreSQL is not running').finally(() => at(0).ok(['systemctl', 'start', unit]));
  await waitFor('the database', async () => (await top('shop')).details?.problems.length === 0, {
    timeoutMs: minuteMs,
  });
});

it('leaves no unit behind when the service is removed', async () => {
  await type('claudecluster top shop');
  await type('claudecluster services remove shop --yes');
  expect(await type('claudecluster top shop', 2)).toContain('shop');
  expect(await at(0).ok(['systemctl', 'list-units', '--plain', '--no-legend', 'claudecluster-query-*'])).toBe('');
});
