/** Finds what an application seems to need beside its server. Only its user knows, so each finding is a question. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { keysAt, readToml } from '../manifest/toml.ts';
import { walkFiles } from '../walk.ts';
import { readScripts } from './package-scripts.ts';
import type { Framework } from './proposal-parts.ts';
import { readPyproject } from './pyproject.ts';
import { withoutTestGems } from './sqlite-drivers.ts';

export type ExtraName = 'database' | 'redis' | 'data' | 'uploads' | 'releaseCommand' | 'worker';

/** The field of the manifest that an offer fills. */
export function fieldOf(name: ExtraName): string {
  if (name === 'uploads') return 'data';
  return name === 'worker' ? 'processes' : name;
}

export interface Extra {
  name: ExtraName;
  /** The value of the field. A command is for a shell, and the directories of `uploads` have spaces between them. */
  value: string;
  /** What the project has, as a sentence. */
  reason: string;
  /** What the field does, as a verb phrase. */
  purpose: string;
  /** What else the user must do for it. */
  advice?: string | undefined;
  /** The application does not use this `data` directory yet. */
  isUnused?: true;
}

/** These match the names of packages of Node.js, Python, Ruby and Go. */
const postgresDriver =
  /^(pg|pg-promise|pg-boss|postgres|slonik|@prisma\/adapter-pg|@mikro-orm\/postgresql|psycopg2?(-binary)?|asyncpg|pg8000)$|\/(lib\/pq|jackc\/pgx|driver\/postgres|pgdriver)(\/v\d+)?$/;
const redisClient =
  /^((io|django-)?redis|@redis\/client|bull(mq)?|bee-queue|(django-|a)?rq|sidekiq|resque)$|\/((go-)?redis|redigo|asynq)(\/v\d+)?$/;
const sqliteDriver = /^((better-|aio)?sqlite3?|libsql|@libsql\/client)$|[/-]sqlite3?$/;
const postgresInCode = /\bprovider\s*=\s*"postgres(ql)?"/;
const sqliteInCode =
  /["'](node|bun):sqlite["']|^\s*(import (\w+, *)*|from )sqlite3\b|\bnew \\?(SQLite3\(|PDO\(["']sqlite:)|\bbackends\.sqlite3|sqlite:\/\/\/|\bprovider\s*=\s*"sqlite"/m;

/** A command fits a project that has its package and its file. */
type Tool = { package?: string; file?: string; line: string };

const migrationScript =
  /^((db|prisma|drizzle|typeorm|knex)[:-])?(migrate|migrations?(?=[:-]))([:-](deploy|prod|production|latest|run|up))?$|^db:deploy$/;
const migrationTools: Tool[] = [
  { package: 'prisma', file: 'prisma/migrations', line: 'prisma migrate deploy' },
  { package: 'drizzle-kit', file: 'drizzle', line: 'drizzle-kit migrate' },
  { package: 'knex', file: 'knexfile.js', line: 'knex migrate:latest' },
  { package: 'sequelize-cli', file: 'migrations', line: 'sequelize-cli db:migrate' },
  { package: 'node-pg-migrate', file: 'migrations', line: 'node-pg-migrate up' },
  { package: 'flask-migrate', file: 'migrations', line: 'flask db upgrade' },
  { file: 'alembic.ini', line: 'alembic upgrade head' },
  { package: 'sinatra-activerecord', file: 'db/migrate', line: 'bundle exec rake db:migrate' },
  { file: 'migrate.js', line: 'node migrate.js' },
  { file: 'migrate.py', line: 'python3 migrate.py' },
  { file: 'migrate.rb', line: 'bundle exec ruby migrate.rb' },
];

const workerScript = /^(start[:-])?(workers?|queue|jobs)([:-](start|prod|production|work))?$/;
const workerTools: Tool[] = [
  { package: 'sidekiq', line: 'bundle exec sidekiq' },
  { package: 'good_job', line: 'bundle exec good_job start' },
  { package: 'solid_queue', file: 'bin/jobs', line: 'bin/jobs' },
  { package: 'delayed_job_active_record', line: 'bundle exec rake jobs:work' },
  { file: 'worker.py', line: 'python3 worker.py' },
  { file: 'worker.rb', line: 'bundle exec ruby worker.rb' },
  { package: 'django-rq', line: 'python3 manage.py rqworker' },
];

/** Leaves out those that npm, Bundler or Go mark as indirect or for development. */
export function listDependencies(dir: string): string[] {
  const read = (file: string): string => readProjectFile(dir, file).replace(/(^|\s)#.*/g, '');
  const names = (text: string, pattern: RegExp): string[] =>
    [...text.matchAll(pattern)].map(([, name = '']) => name.toLowerCase());
  const gems = withoutTestGems(read('Gemfile'));
  const python = ['requirements.txt', 'requirements/base.txt', 'requirements/production.txt'];
  return [
    ...Object.keys(readPackageJson(dir)?.dependencies ?? {}),
    ...names(python.map(read).join('\n'), /(?:^|[[,]\s*["'])([\w-]+)/gm),
    ...readPyproject(dir).dependencies,
    ...keysAt(readToml(dir, 'Pipfile'), 'packages').map((name) => name.toLowerCase()),
    ...names(gems, /^\s*gem[ (]["']([\w-]+)/gm),
    ...names(read('go.mod'), /(\S+) v\d\S*\s*$/gm),
  ];
}

const sourceFile = /\.([cm]?[jt]sx?|py|rb|go|php|prisma)$|^(database\.yml|\.env\.(example|sample))$/;
const notSource = /^\.|^(node_modules|vendor|venv|dist|build|public|static|tests?|spec)$/;

/** Returns texts by their paths. It reads the top levels first, and stops early in a large project. */
export function readSources(dir: string): [string, string][] {
  const files = walkFiles(dir, { enters: (name) => !notSource.test(name), directoriesMax: 100 })
    .filter(({ name, path }) => sourceFile.test(name) && !/[._](test|spec)\./.test(path))
    .take(300);
  return Array.from(files, ({ path }) => [path, readProjectFile(dir, path)]);
}

/** `data` hides the project's own files, so a directory with migrations or code cannot be one. */
function placeSqlite(dir: string, sources: [string, string][]): Pick<Extra, 'value' | 'advice' | 'isUnused'> {
  const isFree = (path: string): boolean =>
    isDataPath(path) &&
    !/^(tmp|public|static|dist|build)\b/.test(path) &&
    namesIn(join(dir, path)).every((name) => /^(\.|\w\w$)|\.(db|sqlite3?)(-\w+)?$/.test(name));
  const named =
    /(?:["'`]|database: |_(?:URL|PATH|FILE|NAME)=)(?:file:|sqlite:\/\/\/?)?(?!django\.)([\w./-]+\.(?:db|sqlite3?))(?![\w.])/g;
  const files = sources.flatMap(([, text]) => [...text.matchAll(named)].map(([, path = '']) => posix.normalize(path)));
  // The generator of Rails 7.2 leaves this choice to its user.
  if (/^ *# *database: .*production\.sqlite3/m.test(readProjectFile(dir, 'config/database.yml')))
    return {
      value: 'storage',
      advice: 'Set `database: storage/production.sqlite3` for production in config/database.yml.',
    };
  const file = files.find((path) => path.includes('prod')) ?? files[0];
  if (file !== undefined && isFree(posix.dirname(file))) return { value: posix.dirname(file) };
  const value = ['data', 'storage'].find(isFree) ?? 'sqlite-data';
  return {
    value,
    isUnused: true,
    advice: `A release is read-only, so the application must open ${posix.basename(file ?? 'its SQLite file')} in ${value}/.`,
  };
}

/** @param known the commands that the project's framework has */
export function findExtras(dir: string, known: Pick<Framework, 'migrate' | 'worker'>): Extra[] {
  const [dependencies, sources] = [listDependencies(dir), readSources(dir)];
  const tools = [...dependencies, ...Object.keys(readPackageJson(dir)?.devDependencies ?? {})];
  const fileWith = (pattern: RegExp): string | undefined => sources.find(([, text]) => pattern.test(text))?.[0];
  const fromTool = (table: Tool[]): string | undefined =>
    table.find((tool) => (!tool.package || tools.includes(tool.package)) && existsSync(join(dir, tool.file ?? '')))
      ?.line;
  // These commands write new migrations, or may drop data.
  const isSafe = (text: string): boolean =>
    text !== '' && !/[ :](migrate dev|reset|fresh|push)\b|-kit generate/.test(text);
  const fromScript = (pattern: RegExp): string | undefined => {
    const names = [...readScripts(dir)]
      .filter(([name, text]) => pattern.test(name) && isSafe(text))
      .map(([name]) => name);
    const name = names.find((one) => /prod|deploy|start|up$/.test(one)) ?? names[0];
    return name && `npm run ${name}`;
  };
  const postgres = dependencies.find((name) => postgresDriver.test(name)) ?? fileWith(postgresInCode);
  // Beside PostgreSQL, the built-in SQLite is the default for development.
  const sqlite =
    dependencies.find((name) => sqliteDriver.test(name)) ?? (postgres ? undefined : fileWith(sqliteInCode));
  const migrate = known.migrate ?? fromScript(migrationScript) ?? fromTool(migrationTools);
  const celery = /^([\w/]+?)(\/celery|\/__init__)?\.py$/
    .exec(fileWith(/^\w+ = Celery\(/m) ?? '')?.[1]
    ?.replaceAll('/', '.');
  const worker =
    known.worker ?? fromScript(workerScript) ?? (celery ? `celery -A ${celery} worker` : fromTool(workerTools));
  const extras: Extra[] = [];
  if (postgres)
    extras.push({
      name: 'database',
      value: 'postgres',
      reason: `The project uses PostgreSQL (${postgres}).`,
      purpose: 'give it a database on its host',
      advice: '`claudecluster setup` installs PostgreSQL, and the application must read DATABASE_URL.',
    });
  const redis = dependencies.find((name) => redisClient.test(name));
  if (redis)
    extras.push({
      name: 'redis',
      value: 'true',
      reason: `The project uses Redis (${redis}).`,
      purpose: 'give it a Redis server on its host',
      advice: '`claudecluster setup` installs Redis, and the application must read REDIS_URL.',
    });
  if (sqlite)
    extras.push({
      name: 'data',
      reason: `The project uses SQLite (${sqlite}).`,
      purpose: 'keep its file across releases',
      ...placeSqlite(dir, sources),
    });
  if (migrate)
    extras.push({
      name: 'releaseCommand',
      value: migrate,
      reason: `The project migrates with \`${migrate}\`.`,
      purpose: 'run that before each release',
    });
  if (worker)
    extras.push({
      name: 'worker',
      value: worker,
      reason: `The project has a worker, \`${worker}\`.`,
      purpose: 'run it beside the server',
    });
  return extras;
}
