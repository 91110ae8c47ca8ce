/** Django's generated project with its admin site, on three hosts. PostgreSQL runs on the first. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { waitFor } from '../support/wait.ts';
import { type Answer, type Client, domain } from './support/client.ts';
import { describeLifecycle } from './support/lifecycle.ts';
import { debianProject } from './support/project.ts';

/** A shell or a careless parser would change it. */
const password = 'only$for&this#test';

const models = `
from django.db import models

class Note(models.Model):
    title = models.TextField()
`;

const urls = `
from django.http import JsonResponse
from notes.models import Note

urlpatterns += [path("notes/", lambda request: JsonResponse({"version": "1.0.0", "notes": list(Note.objects.values())}))]
`;

const firstRows = `
import os
from django.contrib.auth.hashers import make_password
from django.db import migrations

def insert(apps, schema_editor):
    apps.get_model("notes", "Note").objects.create(title="first")
    password = make_password(os.environ["ADMIN_PASSWORD"])
    apps.get_model("auth", "User").objects.create(username="admin", password=password, is_staff=True)

class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial"), ("auth", "0012_alter_user_first_name_max_length")]
    operations = [migrations.RunPython(insert)]
`;

async function startDatabase(host: Host, all: Host[]): Promise<void> {
  for (const other of all.slice(1)) await other.ok(['systemctl', 'disable', '--now', 'postgresql']);
  const input = `CREATE USER shop PASSWORD '${password}'; CREATE DATABASE shop OWNER shop;
    ALTER SYSTEM SET listen_addresses = '${host.address}';`;
  await host.ok(['runuser', '-u', 'postgres', '--', 'psql', '--set=ON_ERROR_STOP=1'], { input });
  await host.ok(['sh', '-c', 'tee -a /etc/postgresql/*/main/pg_hba.conf'], {
    input: 'host shop shop samenet scram-sha-256\n',
  });
  await host.ok(['systemctl', 'restart', 'postgresql@*']);
}

const cookiesOf = ({ headers }: Answer): string =>
  (headers['set-cookie'] ?? []).map((cookie) => cookie.split(';')[0]).join('; ');

/** Submits the admin site's form, which passes Django's CSRF check only over HTTPS for the right host. */
async function logIn(request: Client): Promise<string> {
  const page = await request('/admin/login/');
  const csrfmiddlewaretoken = /name="csrfmiddlewaretoken" value="(\w+)"/.exec(page.body)?.[1] ?? '';
  const answer = await request('/admin/login/', {
    headers: { Cookie: cookiesOf(page), Referer: `https://${domain}/admin/login/` },
    form: { csrfmiddlewaretoken, username: 'admin', password },
  });
  expect(answer.status, answer.body).toBe(302);
  return cookiesOf(answer);
}

/** One login must hold on all hosts and in all steps, which takes the same database and SECRET_KEY. */
let session: string | undefined;

describeLifecycle({
  section: 'Django',
  hostCount: 3,
  debianPackages: [
    'postgresql',
    'gunicorn',
    'python3-django',
    'python3-psycopg2',
    'python3-dj-database-url',
    'python3-whitenoise',
    'libjs-jquery',
  ],
  async create(host, all) {
    await startDatabase(host, all);
    const project = await debianProject(
      host,
      `/usr/bin/python3 -m venv --without-pip --system-site-packages .venv
      .venv/bin/python -m django startproject shop .
      .venv/bin/python manage.py startapp notes`,
    );
    project.replace('shop/settings.py', 'INSTALLED_APPS = [', 'INSTALLED_APPS = ["notes",');
    const secrets = [
      `SECRET_KEY='${randomBytes(40).toString('base64')}' # signs sessions`,
      `export DATABASE_URL="postgres://shop:${encodeURIComponent(password)}@${host.address}/shop?connect_timeout=10&sslmode=prefer"`,
      `ADMIN_PASSWORD=${password}`,
    ];
    project.write('.env', secrets.join('\n'));
    return project;
  },
  versions: {
    async '1.0.0'(project) {
      project.write('notes/models.py', models);
      project.write('shop/urls.py', project.read('shop/urls.py') + urls);
      await project.sh('.venv/bin/python manage.py makemigrations');
      project.write('notes/migrations/0002_first_rows.py', firstRows);
    },
    async '2.0.0'(project) {
      project.write('notes/models.py', `${models}    done = models.BooleanField(null=True)\n`);
      project.replace('shop/urls.py', '1.0.0', '2.0.0');
      await project.sh('.venv/bin/python manage.py makemigrations');
    },
    // Only the server imports this file, so the checklist and the migration pass.
    '3.0.0': (project) => project.replace('shop/wsgi.py', 'import os', 'import os, sentry_sdk'),
  },
  cause: /No module named 'sentry_sdk'/,
  logLine: /"GET \/notes\/ HTTP\/1.1" 200/,
  async expectServing(request, version) {
    // After a reboot, PostgreSQL may start later than Django.
    const notes = await waitFor('the notes', async () => JSON.parse((await request('/notes/')).body) as object, {
      timeoutMs: 30_000,
      everyMs: 500,
    });
    expect(notes).toEqual({ version, notes: [{ id: 1, title: 'first', ...(version === '2.0.0' && { done: null }) }] });
    session ??= await logIn(request);
    const admin = await request('/admin/', { headers: { Cookie: session } });
    expect(admin).toMatchObject({ status: 200, headers: { 'strict-transport-security': [expect.any(String)] } });
    expect((await request('/static/admin/css/base.css')).status).toBe(200);

    // The production settings are in force.
    expect((await request('/admin/login/', { headers: { Host: 'localhost' } })).status).toBe(400);
    expect((await request('/admin/login/', { headers: { 'X-Forwarded-Proto': '' } })).status).toBe(301);
  },
});
