/** Proposes `static`. Everyone can read that directory, so the source of a server never becomes a site. */
import { existsSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../base/files.ts';
import { isDataPath, specPatterns } from '../release/service-spec.ts';
import { type Bundle, dependsOn, detectBundle } from './bundlers.ts';
import type { Framework } from './frameworks.ts';
import { readPackageJson, readProjectFile } from './project.ts';

export interface Site extends Framework {
  static: { dir: string; fallback?: string | undefined };
  /** Null for plain files. */
  bundle: Bundle | null;
  /** Whether its files have yet to be built. */
  isMissing: boolean;
}

/** Matches a whole command that only shows a site to its developer. `next start` refuses an exported site. */
export const previewCommand =
  /^(\w+=\S* +)*((vite|astro) build && )?(npx )?(vite( dev| serve| preview)?|astro (dev|preview)|next (dev|start)|(live|lite)-server)( +[-.][^;&|]*)?$/;

const serverFile =
  /\.(php|phtml|py|rb|go|java|[jw]ar|jsp|aspx?|cgi|[cf]sproj)$|^(composer\.json|Gemfile|go\.mod|Cargo\.toml|pom\.xml|build\.gradle(\.kts)?|mix\.exs|pyproject\.toml|requirements\.txt|deno\.jsonc?|server\.[cm]?[jt]s)$/;
const serverCode = /\.listen\(|\bcreateServer\b|\b(Bun|Deno)\.serve\b|\bprocess\.env\.PORT\b/;

/** It reads three levels, which bounds the time in a large site. */
function hasServerFile(dir: string, depth = 3): boolean {
  return orElse(() => readdirSync(dir, { withFileTypes: true }), []).some((entry) => {
    if (/^(\.|node_modules$)/.test(entry.name)) return false;
    return entry.isDirectory()
      ? depth > 1 && hasServerFile(join(dir, entry.name), depth - 1)
      : serverFile.test(entry.name);
  });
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
const bundlerPackages = ['vite', 'astro', 'parcel', 'webpack', 'react-scripts', '@vue/cli-service', '@11ty/eleventy'];
const outputDirectories = ['dist', 'build', '_site', 'out'];

function findPlainSite(dir: string): Site | null {
  const isSource = dependsOn(dir, ...bundlerPackages);
  const found = [...outputDirectories, ...(isSource ? [] : ['.', 'public', 'public_html', 'www', 'site', 'html'])].find(
    (path) =>
      existsSync(join(dir, path, 'index.html')) && !unbuiltPage.test(readProjectFile(dir, `${path}/index.html`)),
  );
  if (found === undefined || hasServerFile(join(dir, found))) return null;
  // Jekyll's output lies beside a Gemfile.
  if (found !== '_site' && hasServerFile(dir, 2)) return null;
  const mainFiles = ['index', 'app', 'main', 'src/index', 'src/app', 'src/main'].flatMap((name) =>
    ['js', 'mjs', 'cjs', 'ts'].map((ending) => `${name}.${ending}`),
  );
  if (mainFiles.some((file) => serverCode.test(readProjectFile(dir, file)))) return null;
  const notes =
    found === '.' ? ['Every file that is not hidden becomes public. List exceptions in .claudeclusterignore.'] : [];
  const name = posix.join(found, 'index.html');
  return { name, port: 8080, static: { dir: found }, notes, bundle: null, isMissing: false };
}

/**
 * @param server the framework that the project seems to have
 * @param isSource whether a host builds the project
 */
export function proposeSite(dir: string, server: Framework | null, isSource: boolean): Site | null {
  const bundle = detectBundle(dir);
  if (server !== null && server.name !== bundle?.name) return null;
  if (bundle === null) return findPlainSite(dir);
  if (bundle.site === undefined || hasServerFile(dir, 1)) return null;
  const { name, site } = bundle;
  const output = posix.join(bundle.output, '.');
  if (!isDataPath(output)) return null;
  const isBuilt = isSource && Boolean(readPackageJson(dir)?.scripts?.build);
  const isMissing = isSource ? !isBuilt : !existsSync(join(dir, output));
  const notes = isMissing
    ? [isSource ? 'Add the command that builds the site to `build`.' : 'Build the site first.']
    : [];
  const base = posix.join('/', bundle.base, '.');
  // The pages link to URLs below the base, so their files must lie there.
  const isMoved = isBuilt && specPatterns.assetPrefix.test(base) && !bundle.base.startsWith('//');
  if (isMoved) notes.push(`The site is at ${base}/, as the configuration of ${name} says.`);
  else if (base !== '/') notes.push(`The site is served at /. Check that ${name} builds it for that base path.`);
  const [top, path] = isMoved ? [`${output}-site`, `.${base}`] : [output, '.'];
  const home = posix.join(top, path);
  return {
    name: `the files of ${name}`,
    port: site.port,
    afterInstall: isMoved ? [`mkdir -p ${posix.dirname(home)}`, `mv ${output} ${home}`] : [],
    static: { dir: top, fallback: site.fallback && posix.join(path, site.fallback) },
    fields: isMoved ? { health: `${base}/` } : {},
    notes,
    bundle: { ...bundle, output: home },
    isMissing,
  };
}
