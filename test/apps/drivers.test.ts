/** Each common driver takes the URL of `database: postgres` as it is, in the sandbox of an installed host. */
import { beforeAll, expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { debianProject, npmProject, type Project } from './support/project.ts';

const { at } = useHosts(1, {
  also: [
    'postgresql',
    ...['golang-go', 'golang-github-lib-pq-dev'],
    ...['default-jdk-headless', 'libpostgresql-jdbc-java'],
    ...['python3-sqlalchemy', 'python3-psycopg2', 'python3-asyncpg', 'python3-django', 'python3-dj-database-url'],
    ...['ruby-railties', 'ruby-activerecord', 'ruby-pg'],
  ],
});

/** A driver that fell back on PGHOST would have no address. */
const sql = 'SELECT current_user || host(inet_client_addr()) AS seen';

const files = {
  'claudecluster.yaml': `name: shop
run: sleep infinity
soak: 1s
database: postgres
requires: [DATABASE_URL, JDBC_DATABASE_URL]
env: {NODE_PATH: /opt/drivers/node_modules}`,
  'pq.go': `package main
import ("database/sql"; "fmt"; "os"; _ "github.com/lib/pq")
func main() {
  var seen string
  db, _ := sql.Open("postgres", os.Getenv("DATABASE_URL"))
  if err := db.QueryRow("${sql}").Scan(&seen); err != nil { panic(err) }
  fmt.Println(seen)
}`,
  'Jdbc.java': `class Jdbc { public static void main(String[] args) throws Exception {
  var rows = java.sql.DriverManager.getConnection(System.getenv("JDBC_DATABASE_URL")).createStatement().executeQuery("${sql}");
  rows.next();
  System.out.println(rows.getString(1));
} }`,
  'schema.prisma': `generator client {
  provider = "prisma-client-js"
  engineType = "client"
}
datasource db {
  provider = "postgresql"
  url = env("DATABASE_URL")
}`,
  // The databases of a new Rails 8 application, without `username`, as the guide says.
  'config/database.yml': `production:
  primary: &primary {adapter: postgresql, encoding: unicode, database: shop_production}
${['cache', 'queue', 'cable'].map((name) => `  ${name}: {<<: *primary, database: shop_production_${name}}`).join('\n')}`,
  'config/environment.rb': 'Rails.application.initialize!',
  'config.ru': '',
  Rakefile: `require "rails"
require "active_record/railtie"
class Shop < Rails::Application
  config.eager_load = false
  config.logger = Logger.new(nil)
  config.active_record.dump_schema_after_migration = false
end
Rails.application.load_tasks
task(seen: :environment) { puts ActiveRecord::Base.connection.select_value("${sql}") }`,
};

const node = (rows: string): string[] => [
  'node',
  '-e',
  `const [url, sql] = [process.env.DATABASE_URL, '${sql}'];
  ${rows}.then(([{ seen }]) => process.stdout.write(seen, () => process.exit()))`,
];
const python = (script: string): string[] => [
  'python3',
  '-c',
  `import os; url, sql = os.environ["DATABASE_URL"], "${sql}"\n${script}`,
];
const django = (options: string): string[] =>
  python(`import dj_database_url, django.conf, django.db
django.conf.settings.configure(DATABASES={"default": dj_database_url.config(${options})})
cursor = django.db.connection.cursor(); cursor.execute(sql); print(cursor.fetchone()[0])`);
const rake = ['env', 'RAILS_ENV=production', 'SECRET_KEY_BASE=only-a-test', 'rake'];

const drivers = {
  'lib/pq': ['./pq'],
  JDBC: ['java', '-cp', '/usr/share/java/postgresql.jar', 'Jdbc.java'],
  'node-postgres': node(`new (require('pg').Pool)({ connectionString: url }).query(sql).then(({ rows }) => rows)`),
  'postgres.js 3': node(`require('postgres')(url).unsafe(sql)`),
  Sequelize: node(`new (require('sequelize'))(url, { logging: false }).query(sql, { type: 'SELECT' })`),
  Prisma: node(`const adapter = new (require('@prisma/adapter-pg').PrismaPg)({ connectionString: url });
    new (require('@prisma/client').PrismaClient)({ adapter }).$queryRawUnsafe(sql)`),
  SQLAlchemy: python('import sqlalchemy as sa; print(sa.create_engine(url).connect().scalar(sa.text(sql)))'),
  asyncpg: python(`import asyncio, asyncpg
async def main(): print(await (await asyncpg.connect(url)).fetchval(sql))
asyncio.run(main())`),
  Django: django(''),
  'Django that requires TLS': django('ssl_require=True'),
  Rails: [...rake, 'seen'],
};

const run = async (argv: string[]): Promise<string> =>
  (await at(0).ok(['claudecluster', 'run', 'shop', '--', ...argv])).trim();

beforeAll(async () => {
  const modules = await npmProject(`echo {} > package.json
    npm install --ignore-scripts --prefer-offline pg@8 postgres@3.4 sequelize@6 prisma@6.19 @prisma/client@6.19 @prisma/adapter-pg@6.19`);
  const project: Project = await debianProject(at(0), `cp -r ${modules.dirOnHost} /opt/drivers`);
  for (const [path, text] of Object.entries(files)) project.write(path, `${text}\n`);
  await project.sh('GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=/root/go CGO_ENABLED=0 go build pq.go');
  // Prisma's native engines are not in its packages, and this client needs none.
  await project.sh(`mv schema.prisma /opt/drivers; cd /opt/drivers
    export CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=/bin/true PRISMA_QUERY_ENGINE_LIBRARY=/bin/true
    DATABASE_URL=postgresql:///app PATH=$PATH:/usr/lib/claudecluster/bin node_modules/.bin/prisma generate`);
  await project.sh('claudecluster deploy --yes --version 1.0.0');
});

it.each(Object.entries(drivers))('%s connects over TCP with the given URL', async (_, argv) => {
  expect(await run(argv)).toBe('app127.0.0.1');
});

it('Rails creates its databases for cache, queue and cable', async () => {
  await run([...rake, 'db:prepare']);
  expect((await run(['psql', '-Atl'])).match(/^shop_production_\w+\|app\|/gm)).toHaveLength(3);
});
