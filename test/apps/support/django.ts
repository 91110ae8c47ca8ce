/** Django's generated project with a model of notes, and its PostgreSQL server. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import type { Host } from '../../hosts/support/host.ts';
import { type Answer, type Client, domain } from './client.ts';
import { debianProject, type Project } from './project.ts';
import { readRecipe, writeFiles } from './recipe.ts';

export const djangoPackages = [
  'postgresql',
  'gunicorn',
  'python3-django',
  'python3-psycopg2',
  'python3-dj-database-url',
  'python3-whitenoise',
  'libjs-jquery',
];

/** A shell or a careless parser would change it. */
export const password = 'only$for&this#test';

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

/** Creates the databases on the first host, and stops PostgreSQL on the others. */
export async function startDatabases(hosts: Host[], names: string[]): Promise<void> {
  const [host, ...others] = hosts as [Host, ...Host[]];
  for (const other of others) await other.ok(['systemctl', 'disable', '--now', 'postgresql']);
  const input = `CREATE USER shop PASSWORD '${password}';
    ${names.map((name) => `CREATE DATABASE ${name} OWNER shop;`).join(' ')}
    ALTER SYSTEM SET listen_addresses = '${host.address}';`;
  await host.ok(['runuser', '-u', 'postgres', '--', 'psql', '--set=ON_ERROR_STOP=1'], { input });
  await host.ok(['sh', '-c', 'tee -a /etc/postgresql/*/main/pg_hba.conf'], {
    input: 'host all shop samenet scram-sha-256\n',
  });
  await host.ok(['systemctl', 'restart', 'postgresql@*']);
}

/**
 * Generates version 1.0.0, which lists its version and its notes at /notes/.
 * @param createVirtualenv a script that creates .venv with Django. Default: with the host's `djangoPackages`
 */
export async function djangoProject(
  host: Host,
  createVirtualenv = '/usr/bin/python3 -m venv --without-pip --system-site-packages .venv',
): Promise<Project> {
  const project = await debianProject(
    host,
    `${createVirtualenv}
    .venv/bin/python -m django startproject shop .
    .venv/bin/python manage.py startapp notes`,
  );
  project.replace('shop/settings.py', 'INSTALLED_APPS = [', 'INSTALLED_APPS = ["notes",');
  project.write('notes/models.py', models);
  project.write('shop/urls.py', project.read('shop/urls.py') + urls);
  await project.sh('.venv/bin/python manage.py makemigrations');
  return project;
}

const addNote = `
from django.views.decorators.csrf import csrf_exempt

urlpatterns += [path("add/", csrf_exempt(lambda request: JsonResponse({"id": Note.objects.create(title=request.POST["title"]).id})))]
`;

/** The guide's recipe at shop.test, with `database: postgres` and a `.env`. A POST to /add/ stores a note. */
export async function djangoShop(host: Host): Promise<Project> {
  const project = await djangoProject(
    host,
    `apt-get -qq update; apt-get -qq install python3-venv
    printf '%s\\n' Django gunicorn whitenoise dj-database-url psycopg2 > requirements.txt
    python3 -m venv .venv
    env $(cat /etc/claudecluster/build.env) .venv/bin/pip install --no-compile Django`,
  );
  writeFiles(project, readRecipe('Django'));
  project.write('shop/urls.py', project.read('shop/urls.py') + addNote);
  for (const path of ['claudecluster.yaml', 'shop/production.py']) project.replace(path, 'example.com', 'test');
  project.replace('claudecluster.yaml', 'port: 8000', 'domain: shop.test\ndatabase: postgres\nsoak: 2s');
  await project.sh('rm -r .venv; echo SECRET_KEY=$(openssl rand -hex 40) > .env');
  return project;
}

/** The lines of a `.env` file, with a new key and this database of the host. */
export function secretsFor({ address }: Host, database: string): string {
  return `SECRET_KEY='${randomBytes(40).toString('base64')}' # signs sessions
export DATABASE_URL="postgres://shop:${encodeURIComponent(password)}@${address}/${database}?connect_timeout=10&sslmode=prefer"
`;
}

const cookiesOf = ({ headers }: Answer): string =>
  (headers['set-cookie'] ?? []).map((cookie) => cookie.split(';')[0]).join('; ');

/** Submits the admin site's form, which passes Django's CSRF check only over HTTPS for the right host. */
export async function logIn(request: Client): Promise<string> {
  const page = await request('/admin/login/');
  const csrfmiddlewaretoken = /name="csrfmiddlewaretoken" value="(\w+)"/.exec(page.body)?.[1] ?? '';
  const answer = await request('/admin/login/', {
    headers: { Cookie: cookiesOf(page), Referer: `https://${domain}/admin/login/` },
    form: { csrfmiddlewaretoken, username: 'admin', password },
  });
  expect(answer.status, answer.body).toBe(302);
  return cookiesOf(answer);
}
