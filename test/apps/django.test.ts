/** Django's generated project with its admin site, built on one of three hosts. PostgreSQL runs on the first. */
import { expect } from 'vitest';
import { djangoWheels } from '../hosts/support/mirror.ts';
import { waitFor } from '../support/wait.ts';
import { djangoProject, logIn, password, secretsFor, startDatabases } from './support/django.ts';
import { describeLifecycle } from './support/lifecycle.ts';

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

/** One login must hold on all hosts and in all steps, which takes the same database and SECRET_KEY. */
let session: string | undefined;

describeLifecycle({
  section: 'Django',
  hostCount: 3,
  debianPackages: ['postgresql'],
  mirror: { node: [], wheels: djangoWheels },
  async create(host, all) {
    await startDatabases(all, ['shop']);
    const project = await djangoProject(
      host,
      `printf '%s\\n' Django gunicorn whitenoise dj-database-url psycopg2 > requirements.txt
      python3 -m venv .venv
      env $(cat /etc/claudecluster/build.env) .venv/bin/pip install --no-compile -r requirements.txt`,
    );
    project.write('.env', `${secretsFor(host, 'shop')}ADMIN_PASSWORD=${password}`);
    return project;
  },
  versions: {
    '1.0.0': (project) => project.write('notes/migrations/0002_first_rows.py', firstRows),
    async '2.0.0'(project) {
      project.write('notes/models.py', `${project.read('notes/models.py')}    done = models.BooleanField(null=True)\n`);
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
