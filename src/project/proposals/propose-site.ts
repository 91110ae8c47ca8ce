/** Proposes `static`. Everyone can read that directory, so the source of a server never becomes a site. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { isDataPath, specPatterns } from '../../release/service-spec.ts';
import { readProjectFile } from '../manifest/project.ts';
import { readToml, textAt } from '../manifest/toml.ts';
import { chooseManager } from '../pack/choose-manager.ts';
import { walkFiles } from '../walk.ts';
import { dependsOn } from './framework-config.ts';
import { type Bundle, detectBundle, detectFramework } from './frameworks.ts';
import { buildScriptOf, readScripts, withCalledScripts } from './package-scripts.ts';
import { plainPreview } from './production-command.ts';
import type { Framework, ProposedBuild, Toolchain } from './proposal-parts.ts';
import { requiresPython } from './propose-python.ts';

export interface Site extends Framework {
  static: { dir: string; fallback?: string | undefined };
  /** Null for plain files. */
  bundle: Bundle | null;
  /** Whether its files have yet to be built. */
  isMissing: boolean;
  /** Whether its files could be those of a preview, without a sign of it. */
  isDoubtful?: boolean;
}

const serverFile =
  /\.(php|phtml|py|rb|go|java|[jw]ar|jsp|aspx?|cgi|[cf]sproj)$|^(composer\.json|Gemfile|go\.mod|Cargo\.toml|pom\.xml|build\.gradle(\.kts)?|mix\.exs|pyproject\.toml|requirements\.txt|deno\.jsonc?|server\.[cm]?[jt]s)$/;
const serverCode = /\.listen\(|\bcreateServer\b|\b(Bun|Deno)\.serve\b|\bprocess\.env\.PORT\b/;

/** It reads three levels, which bounds the time in a large site. */
function hasServerFile(dir: string, levelsMax = 3, except: string[] = []): boolean {
  const counts = (name: string): boolean => !/^(\.|node_modules$)/.test(name) && !except.includes(name);
  return walkFiles(dir, { enters: counts, levelsMax }).some(({ name }) => counts(name) && serverFile.test(name));
}

/** Whether a file such as index.js belongs to the index.html beside it. */
export function isBrowserScript(dir: string, file: string): boolean {
  const [page, code] = [readProjectFile(dir, 'index.html'), readProjectFile(dir, file)];
  if (serverCode.test(code) || /\brequire\(|["']node:/.test(code)) return false;
  const loaded = [...page.matchAll(/\bsrc=["']?([^\s"'>?]+)/g)].map(([, url = '']) => posix.join('/', url));
  return loaded.includes(posix.join('/', file)) || (page !== '' && /^(document|window)\./m.test(code));
}

/** A browser cannot show a page with front matter, placeholders or a script that needs a compiler. */
const unbuiltPage =
  /^---\r?\n|%PUBLIC_URL%|<%=|<\?php|\{% *(extends|include)|type=["']module["'] src=["'][^"']+\.(tsx?|jsx)["']/;
const bundlerPackages = ['vite', 'astro', 'parcel', 'webpack'];
const outputDirectories = ['dist', 'build', '_site', 'out'];

const sourceDirectories = ['.', 'public', 'public_html', 'www', 'site', 'html'];

const previewMark =
  /<script[^>]*(livereload\.js|\/@vite\/client|webpack-dev-server)|(<loc>|<link[^>]*[>"'=])(https?:)?\/\/(localhost|127\.0\.0\.1|0\.0\.0\.0):\d/;
const isPreview = (dir: string, path: string): boolean =>
  ['index.html', 'sitemap.xml', 'feed.xml'].some((file) => previewMark.test(readProjectFile(dir, `${path}/${file}`)));
const isFinished = (dir: string, path: string): boolean => existsSync(join(dir, path)) && !isPreview(dir, path);

/** Returns the directory in which a server for development has left its pages. */
export const findPreview = (dir: string): string | undefined =>
  [...outputDirectories, ...sourceDirectories.slice(1)].find((path) => isPreview(dir, path));

/** A generator of sites that hosts lack, so the user runs it. */
interface LocalGenerator {
  name: string;
  command: string;
  output: string;
}

export function findLocalGenerator(dir: string): LocalGenerator | undefined {
  const outputOf = (stated: string | undefined, usual: string): string => {
    const path = posix.join(stated ?? usual, '.');
    return isDataPath(path) ? path : usual;
  };
  const zola = ['zola.toml', 'config.toml'].map((file) => readToml(dir, file)).find((table) => 'base_url' in table);
  if (zola !== undefined)
    return { name: 'Zola', command: 'zola build', output: outputOf(textAt(zola, 'output_dir'), 'public') };
  const book = readToml(dir, 'book.toml');
  if ('book' in book)
    return { name: 'mdBook', command: 'mdbook build', output: outputOf(textAt(book, 'build.build-dir'), 'book') };
  const jekyll = readProjectFile(dir, '_config.yml');
  if (jekyll === '') return undefined;
  const command = `JEKYLL_ENV=production ${existsSync(join(dir, 'Gemfile')) ? 'bundle exec ' : ''}jekyll build`;
  return { name: 'Jekyll', command, output: outputOf(/^destination: *["']?([^\s"'#]+)/m.exec(jekyll)?.[1], '_site') };
}

function findPlainSite(dir: string, preview: string | undefined): Site | null {
  // Any other tool takes these pages as templates, or may have written them.
  if ((preview && !new RegExp(plainPreview).test(preview)) || findPreview(dir)) return null;
  // The pages of a compiled server may lie behind its login.
  const isCompiled = /\btsc\b/.test(readScripts(dir).get('build') ?? '') && !existsSync(join(dir, 'index.html'));
  const isSource = isCompiled || dependsOn(dir, ...bundlerPackages);
  const generator = findLocalGenerator(dir);
  const generated = generator && isFinished(dir, generator.output) ? [generator.output] : [];
  const found = [...generated, ...outputDirectories, ...(isSource ? [] : sourceDirectories)].find(
    (path) =>
      existsSync(join(dir, path, 'index.html')) && !unbuiltPage.test(readProjectFile(dir, `${path}/index.html`)),
  );
  if (found === undefined || hasServerFile(join(dir, found))) return null;
  // Jekyll's output lies beside a Gemfile.
  const isOfJekyll = found === (generator?.name === 'Jekyll' ? generator.output : '_site');
  if (!isOfJekyll && hasServerFile(dir, 2)) return null;
  const mainFiles = ['index', 'app', 'main', 'src/index', 'src/app', 'src/main'].flatMap((name) =>
    ['js', 'mjs', 'cjs', 'ts'].map((ending) => `${name}.${ending}`),
  );
  if (mainFiles.some((file) => serverCode.test(readProjectFile(dir, file)))) return null;
  const notes: string[] = [];
  if (found === generator?.output)
    notes.push(`${found}/ is published as it is, so run \`${generator.command}\` before each deployment.`);
  else if (outputDirectories.includes(found) || buildScriptOf(dir))
    notes.push(
      `The proposal does not know which tool builds this site. Check that ${found}/ is its build for production.`,
    );
  const name = posix.join(found, 'index.html');
  return { name, port: 8080, static: { dir: found }, notes, bundle: null, isMissing: false };
}

const isSite = (dir: string, { needsServer, row }: Bundle): boolean =>
  !needsServer && !hasServerFile(dir, 1, row.ownFiles);

/** For a site whose generator comes from Debian. */
export function siteToolchain(dir: string, isUnattended: boolean): Toolchain | null {
  const bundle = detectBundle(dir);
  if (!bundle?.row.debian || !isSite(dir, bundle) || detectFramework(dir, '', true)) return null;
  // A script has built it, perhaps with a version that Debian lacks.
  if (isUnattended && isFinished(dir, bundle.output) && !existsSync(join(dir, 'package.json'))) return null;
  const packages = [
    ...(dependsOn(dir, ...(bundle.row.packages ?? [])) ? [] : [bundle.row.debian]),
    // Its themes are Go modules.
    ...(existsSync(join(dir, 'go.mod')) ? ['golang-go', 'git'] : []),
  ];
  return { install: [], build: [], packages, env: {}, locate: (command) => command };
}

/** Returns the commands that build the site, beyond the script that every build runs. */
function buildSite(
  dir: string,
  { row, script }: Bundle,
  build: ProposedBuild,
  domain?: string,
): { commands: string[]; notes: string[] } {
  const usual = buildScriptOf(dir);
  const isDebians = build.packages.includes(row.debian ?? '');
  const notes = isDebians ? [`The hosts build with Debian's ${row.name}, which may be older than yours.`] : [];
  if (script !== undefined && build.bins.includes('node_modules/.bin'))
    return { commands: script === usual ? [] : [`${chooseManager(dir).manager.name} run ${script}`], notes };
  if (
    /(^|&& )(node|tsx|make|(ba)?sh|gulp|nx|turbo|\.\/\S+)( |$)/m.test(
      withCalledScripts(dir, readScripts(dir).get(usual ?? '') ?? ''),
    )
  )
    return { commands: [], notes: [...notes, `The proposal assumes that the script ${usual} runs \`${row.build}\`.`] };
  if (row.urlOption && !domain)
    notes.push(`${row.name} links to the address in its configuration. Check that it is the site's.`);
  const address = row.urlOption && domain ? ` ${row.urlOption} https://${domain.replace('*', 'www')}/` : '';
  return { commands: [`${isDebians ? '' : row.python ? '.venv/bin/' : 'npx '}${row.build}${address}`], notes };
}

interface SiteOptions {
  /** The framework that the project seems to have. */
  server: Framework | null;
  /** Null unless a host builds the project. */
  build: ProposedBuild | null;
  /** The server for development that the project starts. */
  preview: string | undefined;
  domain: string | undefined;
}

export function proposeSite(dir: string, { server, build, preview, domain }: SiteOptions): Site | null {
  const bundle = detectBundle(dir);
  if (server !== null && server.name !== bundle?.row.name) return null;
  if (bundle === null || (bundle.row.python && !requiresPython(dir, bundle.row.python)))
    return findPlainSite(dir, preview);
  const { name, port = 3000, sharesOutput = false, debian } = bundle.row;
  const output = posix.join(bundle.output, '.');
  if (!isSite(dir, bundle) || !isDataPath(output)) return null;
  const isBuilt = build !== null;
  const { commands, notes } = build ? buildSite(dir, bundle, build, domain) : { commands: [], notes: [] as string[] };
  if (sharesOutput && !isBuilt)
    notes.push(`${output}/ is published as it is. Delete it before each build, because previews leave drafts there.`);
  const base = posix.join('/', bundle.base, '.');
  // The pages link to URLs below the base, so their files must lie there.
  const isMoved = isBuilt && specPatterns.assetPrefix.test(base) && !bundle.base.startsWith('//');
  if (isMoved) notes.push(`The site is at ${base}/, as the configuration of ${name} says.`);
  else if (base !== '/') notes.push(`The site is served at /. Check that ${name} builds it for that base path.`);
  const [top, path] = isMoved ? [`${output}-site`, `.${base}`] : [output, '.'];
  const home = posix.join(top, path);
  return {
    name: `the files of ${name}`,
    port,
    beforeBuild: sharesOutput ? [`rm -rf ${output}`] : [],
    afterInstall: [...commands, ...(isMoved ? [`mkdir -p ${posix.dirname(home)}`, `mv ${output} ${home}`] : [])],
    static: { dir: top, fallback: bundle.fallback && posix.join(path, bundle.fallback) },
    fields: isMoved ? { health: `${base}/` } : {},
    notes,
    bundle: { ...bundle, output: home },
    isMissing: !isBuilt && !isFinished(dir, output),
    isDoubtful: !isBuilt && sharesOutput && !debian,
  };
}
