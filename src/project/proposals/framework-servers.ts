/** The servers of framework-table.ts whose command depends on the project's code. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { findWorkspacePackage } from '../pack/workspace-package.ts';
import { allowedHostsOf, readDjangoSettings } from './django-settings.ts';
import { readConfig } from './framework-config.ts';
import { findJars } from './jar.ts';
import type { Detect, Framework } from './proposal-parts.ts';
import { pipIn, requiresPython } from './propose-python.ts';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));
const uses = (dir: string, name: string): boolean => readPackageJson(dir)?.dependencies?.[name] !== undefined;
const pythonIn = (dir: string, isSource: boolean): string =>
  !isSource && has(dir, 'venv/bin') ? 'venv/bin/python' : '.venv/bin/python';

/** Projects often list only the framework, and run its server for development. */
const installServer = (dir: string, line: string, server: string): string[] =>
  !/^$|\b(runserver|flask .*run|fastapi dev)\b/.test(line) || requiresPython(dir, server)
    ? []
    : [`${pipIn(dir)} install ${server}`];

export const nextJs: Detect = (dir, line, isSource) => {
  const framework = {
    name: 'Next.js',
    port: 3000,
    fields: { health: '/', writable: ['.next'] },
    inImage: {},
  };
  // The standalone build copies package.json with its start script, but not the program that the script starts.
  if (has(dir, '.next') && readProjectFile(dir, 'server.js').includes('__NEXT_PRIVATE_STANDALONE_CONFIG')) {
    const notes = ['Each build replaces this directory. Keep the manifest in your project, and pass --manifest FILE.'];
    if (!has(dir, '.next/static')) notes.push('Copy public and .next/static into it, or pages lack their assets.');
    return { ...framework, start: 'node server.js', isBuildOutput: true, notes };
  }
  if (!/\bnext start\b/.test(line) && !uses(dir, 'next')) return null;
  if (isSource) {
    if (!/\boutput:\s*["']standalone["']/.test(readConfig(dir, 'next.config.js')))
      return { ...framework, start: 'next start', cache: '.next/cache' };
    const buildOutput = '.next/standalone';
    // In a workspace, the output repeats the path of the package.
    const path = findWorkspacePackage(dir)?.path;
    const at = path === undefined ? '' : `${path}/`;
    const afterInstall = [
      `cp -r .next/static ${buildOutput}/${at}.next/`,
      `if [ -d public ]; then cp -r public ${buildOutput}/${at}; fi`,
    ];
    const serverIn = (home: string): Framework => ({
      ...framework,
      start: `node ${home}server.js`,
      fields: { ...framework.fields, writable: [`${home}.next`] },
      afterInstall,
    });
    const notes = [`${buildOutput} lacks the files for migrations and workers, so the release has the whole project.`];
    const inWholeProject = { ...serverIn(`${buildOutput}/${at}`), cache: '.next/cache', notes };
    return { ...serverIn(at), buildOutput, inWholeProject };
  }
  const smaller =
    'The standalone build is smaller. To deploy it, add `.next/standalone --manifest FILE` to the command.';
  const notes = !has(dir, '.next') ? ['Run `next build` first.'] : has(dir, '.next/standalone') ? [smaller] : [];
  return { ...framework, start: 'next start', notes };
};

export const django: Detect = (dir, line, isSource, domain) => {
  const settings = /DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)/.exec(readProjectFile(dir, 'manage.py'))?.[1];
  if (settings === undefined) return null;
  const [project] = settings.split('.');
  const allowed = allowedHostsOf(readDjangoSettings(dir, line, new Map()));
  const settingsText = readProjectFile(dir, `${settings.replaceAll('.', '/')}.py`);
  // The health check sends the domain, which then must be allowed too.
  const allowsAll = allowed.includes('*');
  const host = domain === undefined && !allowsAll ? allowed[0]?.replace(/^\./, '') : undefined;
  const python = pythonIn(dir, isSource);
  const collect = /^STATIC_ROOT\b/m.test(settingsText)
    ? [`SECRET_KEY=unused ${python} manage.py collectstatic --noinput`]
    : [];
  const admin = /^\s*path\(\s*["']([\w/-]*)["'],\s*admin\.site\.urls/m.exec(readProjectFile(dir, `${project}/urls.py`));
  const path = admin === null ? '/' : `/${admin[1]}login/`;
  const remedy = domain ? `Add ${domain} to it.` : `Name one: health: {path: ${path}, host: shop.example.com}`;
  const covers = (entry: string): boolean => (entry.startsWith('.') ? `.${domain}`.endsWith(entry) : entry === domain);
  const isAllowed = allowsAll || (domain === undefined ? host !== undefined : allowed.some(covers));
  return {
    name: 'Django',
    port: 8000,
    start: `${python} -m gunicorn ${project}.wsgi`,
    addServer: installServer(dir, line, 'gunicorn'),
    afterInstall: collect,
    fields: { health: host === undefined ? path : { path, host } },
    notes: isAllowed ? [] : [`Django answers 400 to a host outside ALLOWED_HOSTS. ${remedy}`],
    migrate: `${python} manage.py migrate`,
  };
};

/** A proposal cannot replace the key, because the settings do not read it from a variable. */
export function notesOnDjango(dir: string, line: string): string[] {
  const [, key = ''] = [...readDjangoSettings(dir, line, new Map()).matchAll(/^SECRET_KEY *= *(.)/gm)].at(-1) ?? [];
  if (!/["']/.test(key)) return [];
  return [
    "Django's SECRET_KEY is in the project's code, so its readers can forge signed data. Read it from a secret, and list that in `requires`.",
  ];
}

export const flaskOrFastApi: Detect = (dir, line, isSource) => {
  for (const module of ['app', 'main', 'wsgi', 'server', 'app.main']) {
    const source = readProjectFile(dir, `${module.replace('.', '/')}.py`);
    const [, variable, name] = /^(\w+)\s*=\s*(Flask|FastAPI)\(/m.exec(source) ?? [];
    if (name === undefined) continue;
    const application = `${module}:${variable}`;
    const server = name === 'Flask' ? `gunicorn ${application}` : `uvicorn ${application} --host 0.0.0.0 --port $PORT`;
    const addServer = installServer(dir, line, name === 'Flask' ? 'gunicorn' : 'uvicorn');
    return { name, port: 8000, start: `${pythonIn(dir, isSource)} -m ${server}`, addServer };
  }
  return null;
};

export const nodeRed: Detect = (dir, line) => {
  if (!/\bnode-red\b/.test(line) && !uses(dir, 'node-red')) return null;
  const settings = has(dir, 'settings.js') ? ' --settings settings.js' : '';
  // With `data` it gets one host. Otherwise every host would run every flow.
  const userDir = 'node-red-data';
  const start = `node-red${settings} --userDir ${userDir} --port $PORT`;
  const fields = { stopSignal: 'SIGINT', data: [userDir] };
  return { name: 'Node-RED', port: 1880, start, isSingleProcess: true, fields };
};

/** Gradle also builds a jar without dependencies, whose name ends with -plain. */
export const springBoot: Detect = (dir) => {
  if (
    !['pom.xml', 'build.gradle', 'build.gradle.kts'].some((file) =>
      /spring[\w.-]*boot/.test(readProjectFile(dir, file)),
    )
  )
    return null;
  const jars = ['target', 'build/libs']
    .filter((output) => has(dir, `${output}/.`))
    .flatMap((output) => readdirSync(join(dir, output)).map((name) => `${output}/${name}`));
  const jar = jars.find((path) => /^[\w./-]+(?<!-plain|-sources|-javadoc)\.jar$/.test(path));
  return { name: 'Spring Boot', port: 8080, ...(jar && { start: `java -jar ${jar} --server.port=$PORT` }) };
};

/** For a project with exactly one executable jar. Projects in other languages carry jars too, so ask this last. */
export function detectJar(dir: string): Framework | null {
  const [jar, ...others] = findJars(dir);
  if (jar === undefined || others.length > 0) return null;
  const [path, port] = [jar.path.replace(/[^\p{L}\p{N}_./+-]/gu, '\\$&'), 8080];
  if (jar.mainClass.startsWith('org.springframework.boot.'))
    return {
      name: 'Spring Boot',
      port,
      addressVariable: 'SERVER_ADDRESS',
      start: `java -jar ${path} --server.port=$PORT`,
    };
  if (jar.mainClass.startsWith('io.quarkus.'))
    return { name: 'Quarkus', port, start: `java -Dquarkus.http.port=$PORT -jar ${path}` };
  const notes = [
    `The proposal assumes that the jar listens on ${port}, or reads PORT. If it does not, correct \`port\`.`,
  ];
  return { name: 'Java', port, hasFixedPort: true, start: `java -jar ${path}`, notes };
}
