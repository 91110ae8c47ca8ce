/** Reads the configuration of a framework, and never runs it. */
import { posix } from 'node:path';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { readToml } from '../manifest/toml.ts';

/** In a path, it stands for a setting that the configuration computes. No manifest accepts it. */
export const computed = '?';

export interface Config {
  dir: string;
  /** Its files, without comments. */
  text: string;
  /** The command that builds the project, with its arguments. */
  call: string;
  /** Returns the literal value of a key at any depth. `flag` is a pattern for the option that overrides it. */
  get(key: string, usual?: string, flag?: string): string;
}

export function dependsOn(dir: string, ...names: string[]): boolean {
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  return names.some((name) => name in { ...dependencies, ...devDependencies });
}

/** A name that ends with .js stands for its variants too. TOML and YAML come back in the notation of JavaScript. */
export function readConfig(dir: string, name: string): string {
  if (name.endsWith('.toml'))
    return Object.entries(readToml(dir, name))
      .flatMap(([key, value]) => (typeof value === 'string' && value !== '' ? `{${key}: "${value}"}` : []))
      .join('\n');
  if (/\.ya?ml$/.test(name))
    return [...readProjectFile(dir, name).matchAll(/^([\w-]+) *: *["']?([^\s"'#]+)/gm)]
      .map(([, key, value]) => `{${key}: "${value}"}`)
      .join('\n');
  return [...new Set(['.js', '.mjs', '.cjs', '.ts', '.mts'].map((ending) => name.replace(/\.js$/, ending)))]
    .map((file) => readProjectFile(dir, file))
    .join('\n')
    .replace(/("[^"\n]*"|'[^'\n]*'|`[^`]*`)|\/\/.*|\/\*[\s\S]*?\*\//g, '$1');
}

/** `'dist'` or `resolve(__dirname, 'dist')`, as the whole value of a property. */
const literal = /^:\s*(?:[\w.]+\((?:__|import\.meta\.)dirname,\s*)?["'`]([^"'`$]*)["'`]\)?\s*[,}]/;

export function configOf(dir: string, text: string, call: string): Config {
  const get = (key: string, usual = '', flag?: string): string => {
    const given = flag && new RegExp(` (?:${flag})[= ]["']?([^\\s"']*)`).exec(call)?.[1];
    if (given) return given;
    if (flag && / (-c|--config|--root|--source)\b|\b(vite|astro|docusaurus) build +[^\s-]/.test(call)) return computed;
    const [, ...places] = key ? text.split(new RegExp(String.raw`[{,]\s*["']?${key}["']?\s*(?=[:,}])`)) : [];
    const [value = usual, ...others] = new Set(places.map((rest) => literal.exec(rest)?.[1] ?? computed));
    return others.length > 0 ? computed : value;
  };
  return { dir, text, call, get };
}

/** Where a build puts the files for the browser. */
export interface Layout {
  /** The directory of the public files. */
  output: string;
  /** Its URL. Default: /. */
  base?: string;
  /** The subdirectory in which the names have hashes. Default: none. */
  hashed?: string;
  /** A build without scripts and style sheets does not create `hashed`. */
  mayLackHashed?: boolean;
  /** The files are no whole site. */
  needsServer?: boolean;
  /** A directory that the build removes at its end. */
  deleted?: string;
  /** The page for the routes of a single-page application. */
  fallback?: string | undefined;
}

export function nextLayout(config: Config): Layout | null {
  const standalone = /^const nextConfig = (\{".*)/m.exec(readProjectFile(config.dir, 'server.js'))?.[1];
  if (standalone === undefined && !dependsOn(config.dir, 'next')) return null;
  const { get } = standalone === undefined ? config : configOf(config.dir, standalone, '');
  if (get('output') === 'export')
    return { output: get('distDir', 'out'), base: get('basePath'), hashed: '_next/static' };
  const base = `${get('assetPrefix') || get('basePath')}/_next`;
  return { output: get('distDir', '.next'), base, hashed: 'static', needsServer: true };
}

/** A pattern for the names of files takes them out of `assetsDir`, and often removes their hashes. */
export const hashedByVite = ({ text, get }: Config): string =>
  /FileNames\b|singlefile/.test(text) ? computed : get('assetsDir', 'assets', '--assetsDir');

export function viteLayout(config: Config): Layout | null {
  const { dir, text, get } = config;
  const root = readProjectFile(dir, 'index.html') ? '.' : get('root', '.');
  const page = readProjectFile(dir, `${root}/index.html`);
  if (page === '' || /\blib:\s*\{/.test(text)) return null;
  const output = get('outDir', 'dist', '--outDir');
  return {
    output: /\boutDir:\s*[\w.]+\(/.test(text) ? output : posix.join(root, output),
    base: get('base', '', '--base'),
    hashed: hashedByVite(config),
    mayLackHashed: !/type=["']?module/.test(page),
    fallback: get('appType') === 'mpa' || get('input') === computed ? undefined : 'index.html',
  };
}

export function reactRouterLayout(config: Config): Layout {
  const { text, get } = config;
  const top = get('buildDirectory', 'build');
  const layout = { output: `${top}/client`, base: get('base'), hashed: hashedByVite(config) };
  if (!/\bssr["']?\s*:\s*false\s*[,}]/.test(text)) return { ...layout, needsServer: true };
  const site = { ...layout, deleted: `${top}/server` };
  const prerendered = /\bprerender\b(?:\s*:\s*(true|false|\[[^\]]*]))?/.exec(text);
  const paths = prerendered === null ? 'false' : prerendered[1];
  // A prerendered home page takes index.html. If a function chooses the pages, the fallback's name is unknown.
  if (paths === undefined) return site;
  return { ...site, fallback: /^true$|["']\/["']/.test(paths) ? '__spa-fallback.html' : 'index.html' };
}

export function vitePressLayout({ dir, call }: Config): Layout {
  const root = /\bbuild +([^\s-]\S*)/.exec(call)?.[1] ?? '.';
  const files = ['config.js', 'config/index.js'].map((name) => readConfig(dir, `${root}/.vitepress/${name}`));
  // A sidebar has a `base` too.
  const { get } = configOf(dir, files.join('\n').replace(/^( +|\t)themeConfig: \{$[\s\S]*?^\1\}/m, ''), call);
  return {
    output: get('', posix.join(root, get('outDir', '.vitepress/dist')), '--outDir'),
    base: get('base', '', '--base'),
    hashed: get('assetsDir', 'assets'),
  };
}

export function djangoLayout({ dir }: Config): Layout | null {
  const module = /DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)/.exec(readProjectFile(dir, 'manage.py'))?.[1];
  const settings = module === undefined ? '' : readProjectFile(dir, `${module.replaceAll('.', '/')}.py`);
  if (!/^[^#\n]*ManifestStaticFilesStorage/m.test(settings)) return null;
  // Only in PROJECT/settings.py is BASE_DIR known to be the top.
  const output = /^\w+\.\w+$/.test(module ?? '')
    ? /^STATIC_ROOT = (?:BASE_DIR \/|os\.path\.join\(BASE_DIR,) ["']([\w./-]+)["']\)?\s*$/m.exec(settings)?.[1]
    : undefined;
  const base = /^STATIC_URL = ["']([\w./-]+)["']\s*$/m.exec(settings)?.[1] ?? computed;
  return { output: output ?? computed, base, hashed: '', needsServer: true };
}

const angularPaths = z.object({ base: z.string(), browser: z.string(), server: z.string() }).partial();
const angularOptions = z
  .object({
    outputPath: z.union([z.string().transform((base): z.infer<typeof angularPaths> => ({ base })), angularPaths]),
    baseHref: z.string(),
    outputMode: z.string(),
    ssr: z.unknown(),
  })
  .partial();
const angularBuild = z
  .object({ builder: z.string(), options: angularOptions, configurations: z.record(z.string(), angularOptions) })
  .partial();
const angularWorkspace = z.object({
  projects: z.record(
    z.string(),
    z.object({ projectType: z.string(), architect: z.object({ build: angularBuild }).partial() }).partial(),
  ),
});

/** `server` is the file of an application that renders on the server. */
export function angularLayout({ text, call, get }: Config): Layout & { server?: string } {
  const parsed = parseAs(text, angularWorkspace);
  const all = Object.entries('value' in parsed ? parsed.value.projects : {}).filter(
    ([, { projectType, architect }]) => projectType !== 'library' && architect?.build,
  );
  const [name, project] = all.find(([one]) => all.length === 1 || call.split(/[ =]/).includes(one)) ?? [];
  if (name === undefined) return { output: computed };
  const { builder = '', options, configurations } = project?.architect?.build ?? {};
  const chosen = configurations?.[get('', 'production', '-c|--configuration')];
  const { outputPath, baseHref = '', outputMode, ssr } = { ...options, ...chosen };
  const option = (flag: string): string | undefined => new RegExp(` ${flag}[= ]["']?([^\\s"']+)`).exec(call)?.[1];
  const top = option('--output-path') ?? outputPath?.base ?? `dist/${name}`;
  const output = posix.join(top, outputPath?.browser ?? (builder.endsWith(':application') ? 'browser' : ''));
  if (ssr && outputMode !== 'static')
    return { output, needsServer: true, server: posix.join(top, outputPath?.server ?? 'server', 'server.mjs') };
  // Each language has its own directory.
  const fallback = /"localize":\s*[t[]|--localize/.test(text + call) ? undefined : 'index.html';
  return { output, base: option('--base-href') ?? baseHref, fallback };
}
