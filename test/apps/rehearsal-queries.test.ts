/** Rehearsals know the queries behind a login and those of workers, on an installed host under writes. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { waitFor } from '../support/wait.ts';
import { djangoPackages, djangoProject } from './support/django.ts';
import { npmProject, type Project, projectOn, typeIn } from './support/project.ts';

const { at } = useHosts(1, { also: [...djangoPackages, 'haproxy', 'restic'], privateNetworks: true });

const deploy = (project: Project, version: string, exitCode = 0, ...flags: string[]) =>
  typeIn(at(0), project, ['claudecluster', 'deploy', '--yes', '--version', version, ...flags], exitCode);

/** As the superuser, whose queries do not count. */
const sql = async (name: string, text: string) =>
  (await at(0).ok(['claudecluster', 'run', name, '--', 'psql', '-U', 'postgres', '-Atc', text])).trim();

async function awaitWrites(name: string, table: string) {
  const count = async () => Number(await sql(name, `SELECT count(*) FROM ${table}`));
  const before = await count();
  await waitFor('more rows', async () => (await count()) > before, { timeoutMs: 120_000 });
}

describe('Django behind its login', () => {
  let project: Project;
  const migrate = (...operations: string[]) =>
    project.write(
      'notes/migrations/0002_change.py',
      `from django.db import migrations, models
class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial"), ("auth", "0012_alter_user_first_name_max_length")]
    operations = [${operations.map((one) => `migrations.${one}`).join(', ')}]`,
    );
  const logIn = () =>
    at(0).ok([
      'sh',
      '-ec',
      `rm -f /root/jar; ask() { curl -fsSkL -b /root/jar -c /root/jar -e https://shop.test/ --resolve '*:443:127.0.0.1' "$@"; }
      ask -o /dev/null https://shop.test/
      token=$(awk '/csrftoken/ { print $7 }' /root/jar)
      ask -d "csrfmiddlewaretoken=$token&username=ann&password=only-a-test" https://shop.test/login/?next=/auth/user/`,
    ]);

  beforeAll(async () => {
    project = await djangoProject(at(0));
    await project.sh('rm -rf .venv db.sqlite3');
    project.replace('shop/urls.py', /path\(.admin\/./, 'path(""');
    project.write(
      'shop/settings.py',
      `${project.read('shop/settings.py')}
import dj_database_url
DEBUG, ALLOWED_HOSTS, DATABASES = False, ["*"], {"default": dj_database_url.config()}`,
    );
    project.write(
      'worker.py',
      `import django, time
django.setup()
from notes.models import Note
while True: Note.objects.create(title="from the worker"); time.sleep(0.2)`,
    );
    project.write(
      'claudecluster.yaml',
      `name: shop
run: gunicorn shop.wsgi --bind 127.0.0.1:$PORT
domain: shop.test
soak: 1s
database: postgres
env: {DJANGO_SETTINGS_MODULE: shop.settings, DJANGO_SUPERUSER_PASSWORD: only-a-test}
processes: {worker: {run: python3 worker.py}}
releaseCommand: python3 manage.py migrate
rehearse: true`,
    );
    await deploy(project, '1.0.0');
    await project.sh(
      'claudecluster run shop -- python3 manage.py createsuperuser --noinput --username ann --email a@shop.test',
    );
    // The queries of that command belong to the release before.
    await deploy(project, '1.9.0');
    expect(await logIn()).toContain('Select user to change');
  });

  it('refuses to rename a column that only users behind the login read', async () => {
    migrate('RunSQL("ALTER TABLE auth_user RENAME last_name TO surname")');
    const plan = await deploy(project, '2.0.0', 3);
    expect(plan).toMatch(/✗ \d+ of the \d+ queries that 1.9.0 has run would fail: column auth_user.last_name does not/);
    expect(plan).toContain('? 1.9.0 answers / with a redirect (302)');
    expect(plan).not.toMatch(/could not be prepared|✓ 1.9.0/);
    expect(await project.sh('claudecluster logs shop --job rehearsal')).toContain('FROM "auth_user"');
    expect(await logIn()).toContain('Select user to change');
  });

  it('refuses a default that only Django knows', async () => {
    migrate('AddField("note", "pinned", models.BooleanField(default=False))');
    const plan = await deploy(project, '2.0.1', 3);
    expect(plan).toContain('would fail: an INSERT gives no value for the required column notes_note.pinned');
    expect(plan).not.toContain('would fit');
  });

  it("warns about a shorter column, and quotes the worker's query", async () => {
    migrate('AlterField("note", "title", models.CharField(max_length=15))');
    const plan = await deploy(project, '2.0.1', 0, '--dry-run');
    expect(plan).toMatch(/INSERT INTO "notes_note".*\n.*WARNING: notes_note.title gets another type/);
    expect(plan).toContain('! notes_note.title gets another type');
    expect(plan).not.toContain('would fit');
  });

  it('deploys a harmless migration, and leaves no extension or failed unit', async () => {
    migrate(
      'AddField("note", "author", models.ForeignKey("auth.User", models.SET_NULL, null=True))',
      'AddField("note", "stars", models.PositiveIntegerField(null=True))',
      'AddIndex("note", models.Index(fields=["title"], name="by_title"))',
      'CreateModel("Tag", [("id", models.AutoField(primary_key=True)), ("note", models.ForeignKey("notes.Note", models.CASCADE))])',
    );
    expect(await deploy(project, '2.0.2')).toMatch(/✓ All \d+ queries that 1.9.0 has run/);
    await awaitWrites('shop', 'notes_note');
    expect(await sql('shop', 'SELECT extname FROM pg_extension')).toBe('plpgsql');
    expect(await at(0).ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  });
});

describe('Sequelize with a column that only a worker writes', () => {
  let project: Project;
  const useColumns = (...names: string[]) => project.write('columns.json', JSON.stringify(names));
  const tryDrop = async (version: string, exitCode: number) => {
    await awaitWrites('mail', 'mails');
    project.write('drop', '');
    return deploy(project, version, exitCode).finally(() => rmSync(join(project.dir, 'drop')));
  };

  beforeAll(async () => {
    const modules = await npmProject('echo {} > package.json; npm install --ignore-scripts pg@8 sequelize@6');
    await at(0).ok(['cp', '-r', modules.dirOnHost, '/root/mail']);
    project = projectOn(at(0), '/root/mail');
    project.write(
      'app.js',
      `const Sequelize = require('sequelize');
      const { DB_NAME, DB_USER, DB_PASSWORD, DB_HOST: host, DB_PORT: port } = process.env;
      const database = new Sequelize(DB_NAME, DB_USER, DB_PASSWORD, { dialect: 'postgres', host, port, logging: false });
      const columns = (value) => Object.fromEntries(require('./columns.json').map((name) => [name, value]));
      const Mail = database.define('mail', columns(Sequelize.TEXT));
      ({
        web: () => require('http').createServer(async (_, reply) => reply.end(String(await Mail.count()))).listen(process.env.PORT, '127.0.0.1'),
        worker() {
          setInterval(() => Mail.create(columns('text')), 100);
          // It keeps writing for a while after the switch.
          process.on('SIGTERM', () => setTimeout(process.exit, 3000));
        },
        async migrate() {
          await database.sync();
          await database.query('UPDATE mails SET subject = receipt WHERE subject IS NULL');
          if (require('fs').existsSync('drop')) await database.getQueryInterface().removeColumn('mails', 'receipt');
          await database.close();
        },
      })[process.argv[2]]();`,
    );
    project.write(
      'claudecluster.yaml',
      `name: mail
run: node app.js web
domain: mail.test
soak: 1s
database: postgres
health: /
env:
${['NAME', 'USER', 'PASSWORD', 'HOST', 'PORT'].map((part) => `  DB_${part}: {expand: $CLAUDECLUSTER_DATABASE_${part}}`).join('\n')}
processes: {worker: {run: node app.js worker}}
releaseCommand: node app.js migrate
rehearse: true`,
    );
    useColumns('subject', 'receipt');
    await deploy(project, '1.0.0');
    useColumns('subject');
  });

  it('refuses to drop it', async () => {
    expect(await tryDrop('2.0.0', 3)).toMatch(
      /✗ (1 of the .*|The only query) that 1.0.0 has run would fail: column "receipt"/,
    );
  });

  it('refuses again after a rollback to the release that writes it', async () => {
    await deploy(project, '2.0.1');
    await typeIn(at(0), project, ['claudecluster', 'rollback', 'mail', '--yes']);
    expect(await tryDrop('2.0.2', 3)).toContain('that 1.0.0 has run would fail');
  });

  it('drops it once no release uses it, although a migration and the old worker have', async () => {
    await deploy(project, '2.0.3');
    expect(await tryDrop('3.0.0', 0)).toMatch(
      /drops the column mails.receipt\n.*✓ (The only|Both|All \d+) quer.* 2.0.3/,
    );
    await awaitWrites('mail', 'mails');
    expect(await project.sh('claudecluster logs mail --process worker')).not.toContain('does not exist');
  });

  it("reaches the copy in a snapshot's test through the parts of the URL", async () => {
    await project.sh(`claudecluster snapshots setup mail --repository /var/backups/mail --restore-file /root/mail.restore --yes
      claudecluster snapshots save mail`);
    expect(await project.sh('claudecluster snapshots test mail --json')).toMatch(/"started": ?true/);
  });
});
