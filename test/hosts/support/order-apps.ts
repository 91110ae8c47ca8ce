/** Two applications that store an order for each request, in a table with a PL/pgSQL trigger, and answer with its id. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Host } from './host.ts';
import { cached } from './mirror-files.ts';
import type { App } from './services.ts';

export const djangoPackages = ['python3-django', 'python3-psycopg2', 'gunicorn'];

const schema = `
CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, changed timestamptz);
CREATE OR REPLACE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changed = now(); RETURN NEW; END';
CREATE OR REPLACE TRIGGER stamp BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION stamp();`;

const settings = `
SECRET_KEY = 'for this test'
ALLOWED_HOSTS = ['*']
ROOT_URLCONF = 'urls'
INSTALLED_APPS = ['django.contrib.auth', 'django.contrib.contenttypes', 'django.contrib.sessions']
MIDDLEWARE = ['django.contrib.sessions.middleware.SessionMiddleware', 'django.contrib.auth.middleware.AuthenticationMiddleware']
DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql', 'NAME': 'app'}}`;

const urls = `
from django.contrib.auth import decorators, get_user_model, login
from django.db import models
from django.http import HttpResponse
from django.urls import path

class Order(models.Model):
    id = models.AutoField(primary_key=True)
    class Meta:
        app_label, db_table = 'shop', 'orders'

def enter(request):
    login(request, get_user_model().objects.get_or_create(username='ada')[0])
    return HttpResponse()

@decorators.login_required
def order(request):
    return HttpResponse(str(Order.objects.create().id))

urlpatterns = [path('', lambda request: HttpResponse()), path('login', enter), path('order', order)]`;

const sequelizeServer = `
const { Sequelize } = require('sequelize');
const Order = new Sequelize(process.env.DATABASE_URL, { logging: false }).define('order', {}, { timestamps: false });
require('node:http').createServer((request, response) => {
  if (request.url !== '/order') return response.end();
  Order.create().then(({ id }) => response.end(String(id)), () => response.writeHead(500).end());
}).listen(process.env.PORT, '127.0.0.1');`;

function write(host: Host, name: string, version: string, fields: object, files: Record<string, string>): App {
  const dir = `/root/${name}`;
  const manifest = { name, domain: `${name}.localhost`, database: 'postgres', soak: '1s', ...fields };
  const all = { ...files, version, 'schema.sql': schema, 'claudecluster.yaml': JSON.stringify(manifest) };
  mkdirSync(join(host.root, dir), { recursive: true });
  for (const [file, text] of Object.entries(all)) writeFileSync(join(host.root, dir, file), text);
  return { name, version, dir };
}

/** Django, behind a login. Its three workers crash when they lose the database. */
export function writeShop(host: Host, version: string, fields: object): App {
  const worker = ['psql', '-c', 'SELECT pg_sleep(100000)'];
  const manifest = {
    run: ['sh', '-c', 'exec gunicorn --bind 127.0.0.1:$PORT "django.core.wsgi:get_wsgi_application()"'],
    env: { DJANGO_SETTINGS_MODULE: 'settings' },
    releaseCommand: ['sh', '-ec', 'python3 -m django migrate; psql -f schema.sql'],
    processes: { mail: worker, invoices: worker, exports: worker },
  };
  return write(host, 'shop', version, { ...manifest, ...fields }, { 'settings.py': settings, 'urls.py': urls });
}

/** Sequelize, with a pool. The service also has Redis. */
export async function writeTill(host: Host, version: string): Promise<App> {
  const packages = ['sequelize@6.37.7', 'pg@8.16.3'];
  const installed = await cached(packages.join('-'), async (dir) => {
    await promisify(execFile)('npm', [
      'install',
      '--prefix',
      dir,
      '--ignore-scripts',
      '--no-bin-links',
      '--no-audit',
      ...packages,
    ]);
  });
  const manifest = { run: 'node server.js', redis: true, releaseCommand: ['psql', '-f', 'schema.sql'] };
  const app = write(host, 'till', version, manifest, { 'server.js': sequelizeServer });
  cpSync(installed, join(host.root, app.dir), { recursive: true });
  return app;
}
