/**
 * What a proposal knows about each framework. The first row that fits a project counts, so a framework precedes the
 * tools that it uses. A new one needs a row here, and a case in framework-table.test.ts.
 */
import {
  angularLayout,
  type Config,
  computed,
  configOf,
  djangoLayout,
  hashedByVite,
  type Layout,
  nextLayout,
  reactRouterLayout,
  viteLayout,
  vitePressLayout,
} from './framework-config.ts';
import { django, flaskOrFastApi, nextJs, nodeRed, springBoot } from './framework-servers.ts';
import type { Detect } from './proposal-parts.ts';
import { detectGo } from './propose-go.ts';
import { detectRuby } from './propose-ruby.ts';

export interface Row {
  name: string;
  /** A project uses the framework if it has one of these npm packages or files. Without both, `layout` decides. */
  packages?: string[];
  files?: string[];
  /** The files with its settings, as `readConfig` takes them. */
  config?: string[];
  /** A pattern for its commands that are meant for development. */
  development?: string;
  /** The command that builds it, and a pattern for its other spellings. */
  build?: string;
  buildAlias?: string;
  /** The package of Debian or of Python that has this command, unless it comes from npm. */
  debian?: string;
  python?: string;
  /** The option of `build` that takes the site's address. */
  urlOption?: string;
  /** Its usual port. Default 3000. */
  port?: number;
  /** The variable with the address on which its server listens. */
  addressVariable?: string;
  /** A function recognizes the project by itself. */
  server?: Server | Detect;
  layout?: (config: Config) => Layout | null;
  /** Its preview writes into the output, drafts included, and its build deletes nothing there. */
  sharesOutput?: true;
  /** Projects with their own server use it too, for a separate site. */
  isDocumentation?: true;
  /** Files of a site that would otherwise suggest a server. */
  ownFiles?: string[];
}

/** A Node.js server that reads PORT. */
export interface Server {
  /** The file that its build writes. A function returns undefined for a project without a server. */
  file?: string | ((config: Config) => string | undefined);
  /** Together, these files identify a build without its source. */
  builtFiles?: string[];
  /** Identifies the server by the project's command, instead of its packages. */
  command?: RegExp;
  /** Further fields of the manifest. */
  fields?: Record<string, unknown>;
  note?: (config: Config, domain: string | undefined) => string | false;
}

const health = '/';
const fallback = 'index.html';
const needsServer = true;
const vitePreview = 'vite (?:dev|serve|preview)|vite(?= +[-.]| *(?:$|[;&|"\']))';
const svelteKit = { name: 'SvelteKit', config: ['svelte.config.js', 'vite.config.js'], build: 'vite build' };
const astro = { name: 'Astro', config: ['astro.config.js'], build: 'astro build', port: 4321 };
const astroLayout = ({ get }: Config, below = ''): Layout => ({
  output: get('outDir', 'dist', '--outDir') + below,
  base: get('base', '', '--base'),
  hashed: get('assets', '_astro'),
  mayLackHashed: true,
});
const hugoFiles = ['hugo', 'config/_default/hugo', 'config/_default/config'].flatMap((name) =>
  ['toml', 'yaml', 'yml', 'json'].map((ending) => `${name}.${ending}`),
);

export const frameworkTable: Row[] = [
  {
    name: 'Django',
    development: String.raw`(?:python[\d.]* \S*)?manage\.py runserver`,
    build: 'collectstatic',
    server: django,
    layout: djangoLayout,
  },
  {
    name: 'Rails',
    files: ['bin/rails'],
    build: 'assets:precompile',
    server: detectRuby,
    layout: () => ({ output: 'public', hashed: 'assets', needsServer }),
  },
  {
    name: 'Laravel',
    packages: ['laravel-vite-plugin'],
    development: 'php artisan serve',
    config: ['vite.config.js'],
    build: 'vite build',
    layout: (config) => ({
      output: config.get('publicDirectory', 'public'),
      hashed: `${config.get('buildDirectory', 'build')}/${hashedByVite(config)}`,
      needsServer,
    }),
  },
  {
    name: 'NestJS',
    development: 'nest start',
    build: 'nest build',
    server: { command: /\bnest start\b/, file: 'dist/main' },
  },
  {
    name: 'Next.js',
    config: ['next.config.js'],
    development: 'next dev|next(?= +-| *$)',
    build: 'next build',
    addressVariable: 'HOSTNAME',
    server: nextJs,
    layout: nextLayout,
  },
  { name: 'Node-RED', server: nodeRed },
  {
    name: 'Nuxt',
    packages: ['nuxt'],
    config: ['nuxt.config.js'],
    development: 'nux[ti] (?:dev|preview)',
    build: 'nuxt build',
    buildAlias: 'nuxi build|nux[ti] generate',
    addressVariable: 'HOST',
    server: { file: '.output/server/index.mjs', builtFiles: ['.output/server/index.mjs'], fields: { health } },
    layout: ({ text, call, get }) => ({
      // Layers and Nitro's settings can move the files.
      output: /\b(extends|output|baseURL|cdnURL)\s*:/.test(text) ? computed : '.output/public',
      hashed: get('buildAssetsDir', '_nuxt'),
      needsServer: !call.includes(' generate'),
    }),
  },
  {
    ...svelteKit,
    packages: ['@sveltejs/adapter-node'],
    development: vitePreview,
    addressVariable: 'HOST',
    server: {
      file: ({ get }) => `${get('out', 'build')}/index.js`,
      builtFiles: ['build/index.js', 'build/handler.js'],
      fields: { health },
      // It takes https and the Host header for its origin, which is right behind the proxy for each domain.
      note: (_, domain) =>
        !domain && 'Over plain HTTP, SvelteKit refuses forms with 403. Add `ORIGIN: http://HOST:3000` to `env`.',
    },
    layout: ({ get }) => ({
      output: `${get('out', 'build')}/client${get('base')}`,
      base: get('base'),
      hashed: `${get('appDir', '_app')}/immutable`,
      needsServer,
    }),
  },
  {
    ...svelteKit,
    packages: ['@sveltejs/adapter-static'],
    port: 4173,
    layout: ({ get }) => ({
      output: get('pages', 'build'),
      base: get('base'),
      hashed: `${get('appDir', '_app')}/immutable`,
      // The hosts send 404.html for a missing page anyway, and with the right status.
      fallback: ['', computed, '404.html'].includes(get('fallback')) ? undefined : get('fallback'),
    }),
  },
  {
    ...astro,
    packages: ['@astrojs/node'],
    development: 'astro (?:dev|preview)',
    addressVariable: 'HOST',
    server: {
      file: (config) => astroLayout(config, '/server/entry.mjs').output,
      builtFiles: ['dist/server/entry.mjs'],
      fields: { health, env: { HOST: '0.0.0.0' } },
      note: ({ text }, domain) =>
        domain !== undefined &&
        !text.includes('allowedDomains') &&
        `Behind a proxy, Astro refuses forms with 403. Add \`security: {allowedDomains: [{hostname: '${domain}'}]}\` to its configuration.`,
    },
    layout: (config) => ({ ...astroLayout(config, `/${config.get('client', 'client')}`), needsServer }),
  },
  { ...astro, packages: ['astro'], layout: (config) => (config.get('adapter') ? null : astroLayout(config)) },
  {
    name: 'React Router',
    packages: ['@react-router/dev', '@remix-run/dev'],
    config: ['react-router.config.js', 'vite.config.js'],
    development: 'remix vite:dev',
    build: 'react-router build',
    buildAlias: 'remix vite:build',
    layout: reactRouterLayout,
  },
  {
    name: 'Angular',
    files: ['angular.json'],
    config: ['angular.json'],
    development: 'ng (?:serve|s|dev)',
    build: 'ng build',
    port: 4200,
    server: {
      file: (config) => angularLayout(config).server,
      note: ({ text }, domain) =>
        /"allowedHosts":\s*\[\s*]/.test(text) &&
        `Add ${domain ?? "the site's name"} to \`allowedHosts\` in angular.json.`,
    },
    layout: angularLayout,
  },
  {
    name: 'Docusaurus',
    packages: ['@docusaurus/core'],
    config: ['docusaurus.config.js'],
    development: 'docusaurus (?:start|serve)',
    build: 'docusaurus build',
    isDocumentation: true,
    layout: ({ get }) => ({ output: get('', 'build', '--out-dir'), base: get('baseUrl'), hashed: 'assets' }),
  },
  {
    name: 'Eleventy',
    packages: ['@11ty/eleventy'],
    files: ['.eleventy.js', 'eleventy.config.js', 'eleventy.config.mjs', 'eleventy.config.cjs'],
    config: ['.eleventy.js', 'eleventy.config.js'],
    // Without --serve it only builds, which is no server either.
    development: 'eleventy',
    build: '@11ty/eleventy',
    buildAlias: 'eleventy',
    port: 8080,
    sharesOutput: true,
    layout: ({ dir, text, call, get }) => {
      // Plugins have an option `output` too.
      const paths = configOf(
        dir,
        /\bdir["']?\s*[:=]\s*\{[^}]*\}/.exec(text)?.[0] ?? text.replace(/\.(addPlugin|use)\([^)]*/g, ''),
        call,
      );
      const usual = /\bsetOutputDirectory\(["']?([^"']*)/.exec(text)?.[1] ?? '_site';
      return { output: paths.get('output', usual, '--output'), base: get('pathPrefix', '', '--pathprefix') };
    },
  },
  {
    name: 'Gatsby',
    packages: ['gatsby'],
    config: ['gatsby-config.js'],
    development: 'gatsby (?:develop|serve)',
    build: 'gatsby build',
    port: 9000,
    sharesOutput: true,
    layout: ({ call, get }) => ({ output: 'public', base: call.includes('--prefix-paths') ? get('pathPrefix') : '' }),
  },
  {
    name: 'Create React App',
    packages: ['react-scripts'],
    config: ['package.json'],
    development: '(?:react-scripts|craco|react-app-rewired)(?: --\\S+)* start',
    build: 'react-scripts build',
    buildAlias: '(?:react-scripts|craco|react-app-rewired)(?: --\\S+)* build',
    layout: ({ text, get }) => ({
      output: /\bBUILD_PATH='?([^\s'"&]+)/.exec(text)?.[1] ?? 'build',
      base: get('homepage').replace(/^https?:\/\/[^/]+|#.*/g, ''),
      hashed: 'static',
      fallback,
    }),
  },
  {
    name: 'Vue CLI',
    packages: ['@vue/cli-service'],
    config: ['vue.config.js'],
    development: 'vue-cli-service serve',
    build: 'vue-cli-service build',
    port: 8080,
    layout: ({ get }) => ({ output: get('outputDir', 'dist', '--dest'), base: get('publicPath'), fallback }),
  },
  {
    name: 'Hexo',
    packages: ['hexo'],
    config: ['_config.yml'],
    development: 'hexo s(?:erver?)?',
    build: 'hexo generate',
    buildAlias: 'hexo g',
    port: 4000,
    layout: ({ get }) => ({ output: get('public_dir', 'public'), base: get('root') }),
  },
  {
    name: 'Hugo',
    packages: ['hugo-bin', 'hugo-extended'],
    files: [...hugoFiles, '.hugo_build.lock', 'archetypes/default.md'],
    config: [...hugoFiles, 'config.toml', 'config.yaml'],
    development: 'hugo server?',
    build: 'hugo',
    debian: 'hugo',
    urlOption: '--baseURL',
    port: 1313,
    sharesOutput: true,
    ownFiles: ['go.mod'],
    layout: ({ get }) => ({ output: get('publish[Dd]ir', 'public', '-d|--destination') }),
  },
  {
    name: 'Vite',
    packages: ['vite'],
    config: ['vite.config.js'],
    development: vitePreview,
    build: 'vite build',
    port: 4173,
    layout: viteLayout,
  },
  {
    name: 'VitePress',
    packages: ['vitepress'],
    development: 'vitepress(?! build)',
    build: 'vitepress build',
    isDocumentation: true,
    port: 4173,
    layout: vitePressLayout,
  },
  {
    name: 'MkDocs',
    files: ['mkdocs.yml'],
    config: ['mkdocs.yml'],
    development: 'mkdocs serve',
    build: 'mkdocs build',
    python: 'mkdocs',
    port: 8000,
    ownFiles: ['requirements.txt'],
    layout: ({ get }) => ({ output: get('site_dir', 'site') }),
  },
  { name: 'Jekyll', development: 'jekyll s(?:erver?)?' },
  { name: 'Parcel', development: 'parcel(?! build)' },
  { name: 'webpack', development: '(?:webpack|webpack-cli|rspack) (?:server?|s)|webpack-dev-server' },
  { name: 'watchers and task runners', development: 'nodemon|gulp|grunt' },
  { name: 'Expo', development: 'expo start' },
  { name: 'Spring Boot', addressVariable: 'SERVER_ADDRESS', server: springBoot },
  {
    name: 'Flask or FastAPI',
    development: String.raw`(?:python[\d.]* -m )?(?:flask(?: --app \S+| --debug)* run|fastapi dev)`,
    server: flaskOrFastApi,
  },
  {
    name: 'Fastify',
    addressVariable: 'FASTIFY_ADDRESS',
    // Its command line listens on loopback by default.
    server: { command: /\bfastify start\b/, fields: { env: { FASTIFY_ADDRESS: '0.0.0.0' } } },
  },
  {
    name: 'a server library',
    packages: ['@nestjs/core', 'express', 'fastify', 'koa', 'hono', '@hapi/hapi'],
    server: {},
  },
  { name: 'Go', server: detectGo },
];
