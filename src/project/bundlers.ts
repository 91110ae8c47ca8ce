/** Where the builds of common frameworks put their files for the browser. It reads a configuration, and never runs it. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { readPackageJson, readProjectFile } from './project.ts';
import { resolveScripts } from './propose-command.ts';

/** In these paths, it stands for a setting that the configuration computes. No manifest accepts it. */
const computed = '?';

export interface Bundle {
  name: string;
  /** Matches the command that builds it. */
  command: RegExp;
  /** The directory of the public files, and its URL. */
  output: string;
  base: string;
  /** The subdirectory in which the names have hashes. */
  hashed: string;
  /** A build without scripts and style sheets does not create `hashed`. */
  mayLackHashed?: true;
  /** Present if `output` is a whole site. `port` is that of the framework's preview. */
  site?: { port: number; fallback?: string | undefined } | undefined;
}

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

export function dependsOn(dir: string, ...names: string[]): boolean {
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  return names.some((name) => name in { ...dependencies, ...devDependencies });
}

/** Returns the text of TOOL.config.js and its variants, without comments. */
export const readConfig = (dir: string, tool: string): string =>
  ['js', 'mjs', 'cjs', 'ts', 'mts']
    .map((ending) => readProjectFile(dir, `${tool}.config.${ending}`))
    .join('\n')
    .replace(/("[^"\n]*"|'[^'\n]*'|`[^`]*`)|\/\/.*|\/\*[\s\S]*?\*\//g, '$1');

/** `'dist'` or `resolve(__dirname, 'dist')`, as the whole value of a property. */
const literal = /^:\s*(?:[\w.]+\((?:__|import\.meta\.)dirname,\s*)?["'`]([^"'`$]*)["'`]\)?\s*[,}]/;

function settingOf(config: string, key: string, usual = ''): string {
  const [, ...places] = config.split(new RegExp(String.raw`[{,]\s*["']?${key}["']?\s*(?=[:,}])`));
  const [value = usual, ...others] = new Set(places.map((rest) => literal.exec(rest)?.[1] ?? computed));
  return others.length > 0 ? computed : value;
}

/** The script `build` of package.json, with the scripts that it names, as in `run-p check build-only`. */
export function readBuildScript(dir: string): string {
  const scripts = new Map(Object.entries(readPackageJson(dir)?.scripts ?? {}));
  const { line } = resolveScripts(dir, scripts.get('build') ?? '');
  return [line, ...(line.match(/\bbuild[:-][\w:-]+/g) ?? []).map((name) => scripts.get(name))].join('\n');
}

/** Reads a setting of Vite or Astro, whose options override the configuration. */
function optionOf(dir: string, tool: string, key: string, usual = ''): string {
  const options = new RegExp(`\\b${tool} build([^;&|\\n]*)`).exec(readBuildScript(dir))?.[1] ?? '';
  if (/^ +[^\s-]| (-c|--config|--root)\b/.test(options)) return computed;
  return new RegExp(` --${key}[= ]["']?([^\\s"']*)`).exec(options)?.[1] ?? settingOf(readConfig(dir, tool), key, usual);
}

type Detect = (dir: string) => Bundle | null;

const nextJs: Detect = (dir) => {
  const standalone = /^const nextConfig = (\{".*)/m.exec(readProjectFile(dir, 'server.js'))?.[1];
  if (standalone === undefined && !dependsOn(dir, 'next')) return null;
  const config = standalone ?? readConfig(dir, 'next');
  const [common, base] = [{ name: 'Next.js', command: /\bnext build/ }, settingOf(config, 'basePath')];
  if (settingOf(config, 'output') === 'export')
    return {
      ...common,
      output: settingOf(config, 'distDir', 'out'),
      base,
      hashed: '_next/static',
      site: { port: 3000 },
    };
  const url = `${settingOf(config, 'assetPrefix') || base}/_next`;
  return { ...common, output: settingOf(config, 'distDir', '.next'), base: url, hashed: 'static' };
};

const nuxt: Detect = (dir) => {
  if (!dependsOn(dir, 'nuxt')) return null;
  const config = readConfig(dir, 'nuxt');
  return {
    name: 'Nuxt',
    command: /\bnux[ti] build/,
    // Layers and Nitro's settings can move the files.
    output: /\b(extends|output|baseURL|cdnURL)\s*:/.test(config) ? computed : '.output/public',
    base: '',
    hashed: settingOf(config, 'buildAssetsDir', '_nuxt'),
  };
};

const svelteKit: Detect = (dir) => {
  const isServer = dependsOn(dir, '@sveltejs/adapter-node');
  if (!isServer && !dependsOn(dir, '@sveltejs/adapter-static')) return null;
  const config = readConfig(dir, 'svelte') + readConfig(dir, 'vite');
  const [base, fallback] = [settingOf(config, 'base'), settingOf(config, 'fallback', computed)];
  return {
    name: 'SvelteKit',
    command: /\bvite build/,
    output: isServer ? `${settingOf(config, 'out', 'build')}/client${base}` : settingOf(config, 'pages', 'build'),
    base,
    hashed: `${settingOf(config, 'appDir', '_app')}/immutable`,
    site: isServer ? undefined : { port: 4173, fallback: fallback === computed ? undefined : fallback },
  };
};

const astro: Detect = (dir) => {
  if (!dependsOn(dir, 'astro', '@astrojs/node')) return null;
  const isServer = dependsOn(dir, '@astrojs/node');
  const config = readConfig(dir, 'astro');
  if (!isServer && settingOf(config, 'adapter') !== '') return null;
  const output = optionOf(dir, 'astro', 'outDir', 'dist');
  return {
    name: 'Astro',
    command: /\bastro build/,
    output: isServer ? `${output}/${settingOf(config, 'client', 'client')}` : output,
    base: optionOf(dir, 'astro', 'base'),
    hashed: settingOf(config, 'assets', '_astro'),
    mayLackHashed: true,
    site: isServer ? undefined : { port: 4321 },
  };
};

/** A pattern for the names of files takes them out of `assetsDir`, and often removes their hashes. */
const hashedByVite = (dir: string): string =>
  /FileNames\b|singlefile/.test(readConfig(dir, 'vite')) ? computed : optionOf(dir, 'vite', 'assetsDir', 'assets');

const reactRouter: Detect = (dir) => {
  if (!dependsOn(dir, '@react-router/dev', '@remix-run/dev')) return null;
  const config = readConfig(dir, 'react-router') + readConfig(dir, 'vite');
  return {
    name: 'React Router',
    command: /\b(react-router |remix vite:)build/,
    output: `${settingOf(config, 'buildDirectory', 'build')}/client`,
    base: settingOf(config, 'base'),
    hashed: hashedByVite(dir),
  };
};

const vite: Detect = (dir) => {
  const config = readConfig(dir, 'vite');
  const root = has(dir, 'index.html') ? '.' : settingOf(config, 'root', '.');
  const page = readProjectFile(dir, `${root}/index.html`);
  if (!dependsOn(dir, 'vite') || page === '' || /\blib:\s*\{/.test(config)) return null;
  const output = optionOf(dir, 'vite', 'outDir', 'dist');
  const hasPages = settingOf(config, 'appType') === 'mpa' || settingOf(config, 'input') === computed;
  return {
    name: 'Vite',
    command: /\bvite build/,
    output: /\boutDir:\s*[\w.]+\(/.test(config) ? output : posix.join(root, output),
    base: optionOf(dir, 'vite', 'base'),
    hashed: hashedByVite(dir),
    ...(!/type=["']?module/.test(page) && { mayLackHashed: true }),
    site: { port: 4173, fallback: hasPages ? undefined : 'index.html' },
  };
};

const django: Detect = (dir) => {
  const module = /DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)/.exec(readProjectFile(dir, 'manage.py'))?.[1];
  const settings = module === undefined ? '' : readProjectFile(dir, `${module.replaceAll('.', '/')}.py`);
  if (!/^[^#\n]*ManifestStaticFilesStorage/m.test(settings)) return null;
  // Only in PROJECT/settings.py is BASE_DIR known to be the top.
  const output = /^\w+\.\w+$/.test(module ?? '')
    ? /^STATIC_ROOT = (?:BASE_DIR \/|os\.path\.join\(BASE_DIR,) ["']([\w./-]+)["']\)?\s*$/m.exec(settings)?.[1]
    : undefined;
  const base = /^STATIC_URL = ["']([\w./-]+)["']\s*$/m.exec(settings)?.[1] ?? computed;
  return { name: 'Django', command: /\bcollectstatic\b/, output: output ?? computed, base, hashed: '' };
};

const rails: Detect = (dir) =>
  has(dir, 'bin/rails')
    ? { name: 'Rails', command: /\bassets:precompile\b/, output: 'public', base: '', hashed: 'assets' }
    : null;

const laravel: Detect = (dir) => {
  if (!dependsOn(dir, 'laravel-vite-plugin')) return null;
  const config = readConfig(dir, 'vite');
  const hashed = `${settingOf(config, 'buildDirectory', 'build')}/${hashedByVite(dir)}`;
  const output = settingOf(config, 'publicDirectory', 'public');
  return { name: 'Laravel', command: /\bvite build/, output, base: '', hashed };
};

export function detectBundle(dir: string): Bundle | null {
  for (const detect of [django, rails, laravel, nextJs, nuxt, svelteKit, astro, reactRouter, vite]) {
    const bundle = detect(dir);
    if (bundle !== null) return bundle;
  }
  return null;
}
