/**
 * Two applications that store numbered writes: Django with PostgreSQL and uploads, and an image with SQLite. The test
 * keeps its own record of each write, and compares restored data with it.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import type { Fleet } from '../../hosts/support/fleet.ts';
import type { Host } from '../../hosts/support/host.ts';
import { djangoPackages } from '../../hosts/support/order-apps.ts';
import { withClient } from '../../hosts/support/traffic.ts';
import { busyboxImage, programFiles, writeImage } from '../../support/images.ts';

/** The benchmark of rounds shares this tree. */
export const roundsPackages = ['postgresql', ...djangoPackages, 'pgbackrest'];

export const services = ['shop', 'notes'] as const;
export type Service = (typeof services)[number];
const ports = { shop: 8000, notes: 8080 };

/** Where the writes of each service end up. */
export const serviceOfStore = { postgres: 'shop', uploads: 'shop', sqlite: 'notes' } as const;
export type Store = keyof typeof serviceOfStore;
export const stores = Object.keys(serviceOfStore) as Store[];

/** Its times are on the wall clock, which the hosts share. A write without an acknowledgement may have been stored. */
export interface Write {
  id: string;
  sentMs: number;
  acknowledgedMs: number | null;
}
export type Writes = Record<Service, Write[]>;

const settings = `
import os
SECRET_KEY = os.environ['SECRET_KEY']
ALLOWED_HOSTS = ['*']
ROOT_URLCONF = 'urls'
MEDIA_ROOT = 'media'
DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql', 'NAME': 'app', 'CONN_MAX_AGE': 60}}`;

const urls = `
import os
from django.core.files.base import ContentFile
from django.db import models
from django.http import HttpResponse
from django.urls import path

class Order(models.Model):
    id = models.TextField(primary_key=True)
    receipt = models.FileField()
    class Meta:
        app_label, db_table = 'shop', 'orders'

def add(request, id):
    Order.objects.create(id=id, receipt=ContentFile(id * 100, name=id))
    return HttpResponse(id)

def uploads(request):
    return HttpResponse(' '.join(id for id in os.listdir('media') if open('media/' + id).read() == id * 100))

urlpatterns = [
    path('', lambda request: HttpResponse()),
    path('add/<id>', add),
    path('postgres', lambda request: HttpResponse(' '.join(Order.objects.values_list('id', flat=True)))),
    path('uploads', uploads),
]`;

const shopManifest = {
  name: 'shop',
  run: ['sh', '-c', 'exec gunicorn --bind 0.0.0.0:$PORT "django.core.wsgi:get_wsgi_application()"'],
  env: { DJANGO_SETTINGS_MODULE: 'settings' },
  releaseCommand: ['psql', '-c', 'CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY, receipt text)'],
  database: 'postgres',
  data: ['media'],
  port: ports.shop,
  health: '/',
  soak: '1s',
};

const sqlite = "sqlite3 -cmd '.timeout 30000' /data/notes.db";
const cgi = (script: string): string => `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n${script}\n`;

/** A connection stays open like that of a server, so the newest rows are only in the write-ahead log. */
const notesFiles = {
  'app/start': `#!/bin/sh -e
${sqlite} 'PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS notes (id text PRIMARY KEY)'
(echo 'SELECT count(*) FROM notes;'; exec sleep 1000000) | ${sqlite} &
exec httpd -f -p $PORT\n`,
  'app/cgi-bin/add': cgi(`${sqlite} "INSERT INTO notes VALUES ('$QUERY_STRING')" && echo $QUERY_STRING`),
  'app/cgi-bin/sqlite': cgi(`${sqlite} 'SELECT id FROM notes'`),
};

const notesManifest = {
  name: 'notes',
  image: { archive: 'image.tar' },
  data: ['/data'],
  port: ports.notes,
  soak: '1s',
};

/** Each gets a directory with the name of its service. */
export function writeApplications(parent: string): void {
  for (const service of services) mkdirSync(join(parent, service));
  const files = {
    'shop/settings.py': settings,
    'shop/urls.py': urls,
    'shop/claudecluster.yaml': stringify(shopManifest),
    'notes/claudecluster.yaml': stringify(notesManifest),
  };
  for (const [path, text] of Object.entries(files)) writeFileSync(join(parent, path), text);
  const image = busyboxImage(notesFiles, { Cmd: ['/app/start'] });
  writeImage(join(parent, 'notes/image.tar'), {
    ...image,
    layers: [...image.layers, programFiles('/usr/bin/sqlite3')],
  });
}

/** Writes to both services, four times a second, while `work` runs. */
export function underCountedWrites(fleet: Fleet, { address }: Host, work: () => Promise<unknown>): Promise<Writes> {
  const urls = {
    shop: `http://${address}:${ports.shop}/add/`,
    notes: `http://${address}:${ports.notes}/cgi-bin/add?`,
  };
  return withClient(fleet, new URL('counted-writer-main.js', import.meta.url), { urls, everyMs: 250 }, work);
}

/** Returns the ids of the writes that the running application has in this store. */
export async function readStore(host: Host, store: Store): Promise<Set<string>> {
  const path = store === 'sqlite' ? 'cgi-bin/sqlite' : store;
  const text = await host.ok(['curl', '-fsS', `http://127.0.0.1:${ports[serviceOfStore[store]]}/${path}`]);
  return new Set(text.match(/\S+/g));
}

/** Returns the writes that were acknowledged before that time, and are not in `stored`. The oldest comes first. */
export const missingBefore = (writes: Write[], stored: Set<string>, beforeMs: number): Write[] =>
  writes.filter(({ id, acknowledgedMs }) => acknowledgedMs !== null && acknowledgedMs < beforeMs && !stored.has(id));

/** Returns the writes that were sent after that time, and are in `stored`. */
export const presentAfter = (writes: Write[], stored: Set<string>, afterMs: number): Write[] =>
  writes.filter(({ id, sentMs }) => sentMs > afterMs && stored.has(id));
