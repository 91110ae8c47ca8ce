/** Names what a script installed into its home, which is no part of the release. */
import { lstatSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { type BuildCache, remove } from './cache.ts';

/** Libraries load these when the application runs. Each has a variable that names another place. */
const variables = new Map([
  ['.cache/puppeteer', 'PUPPETEER_CACHE_DIR'],
  ['.cache/ms-playwright', 'PLAYWRIGHT_BROWSERS_PATH'],
  ['.cache/huggingface', 'HF_HOME'],
  ['.cache/torch', 'TORCH_HOME'],
  ['nltk_data', 'NLTK_DATA'],
  ['.local/lib', 'PYTHONUSERBASE'],
]);

/** A virtual environment cannot move, so its tool must create it in the project. */
const virtualenvs = new Map([
  ['.cache/pypoetry/virtualenvs', 'POETRY_VIRTUALENVS_IN_PROJECT=true'],
  ['.local/share/virtualenvs', 'PIPENV_VENV_IN_PROJECT=1'],
]);

/** The caches, settings and toolchains of programs that only build, without a leading dot. */
const ofBuildTools = new Set(
  `config state ssh gnupg pki aws docker fontconfig ccache cmake-js
  npm nvm node node-gyp electron-gyp corepack pnpm pnpm-state pnpm-store yarn bun deno typescript esbuild swc turbo
  turborepo nx angular next-swc prisma cypress sentry-cli storybook expo vercel com.vercel.cli
  pip pipx uv pypoetry pipenv virtualenv matplotlib
  go go-build cargo rustup m2 gradle ivy2 sbt java kotlin dotnet nuget aspnet hex mix composer bundle`.split(/\s+/),
);

/** These have one directory for each program. */
const shared = ['.cache', '.local', '.local/share'];
const notesMax = 5;

const isDirectory = (path: string): boolean => orElse(() => lstatSync(path).isDirectory(), false);
/** Links and empty directories have no content that could be missed. */
const hasFiles = (path: string): boolean =>
  isDirectory(path)
    ? namesIn(path).some((name) => hasFiles(join(path, name)))
    : orElse(() => lstatSync(path).isFile(), false);

function listInstalled(home: string, parent = ''): string[] {
  return namesIn(join(home, parent)).flatMap((name) => {
    const path = posix.join(parent, name);
    if (shared.includes(path)) return listInstalled(home, path);
    const isSetting = name.startsWith('.') && !isDirectory(join(home, path));
    const isOrdinary = ofBuildTools.has(name.replace(/^\./, '').toLowerCase()) || name.endsWith('-nodejs');
    // RubyGems keeps its index beside the gems.
    const isIndex = /^\.?gem$/.test(name) && !isDirectory(join(home, path, 'ruby'));
    return isSetting || isOrdinary || isIndex || !hasFiles(join(home, path)) ? [] : path;
  });
}

const quoted = (path: string): string => (/^[\w./@+-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`);

/** `path` is relative to a home, and `found` is how the script can name it. */
function noteOn(path: string, found: string, output: string): string {
  const start = `The build left ${found} in its home, which is not part of the release.`;
  const setting = virtualenvs.get(path);
  if (setting !== undefined)
    return `${start} Begin \`build\` with \`export ${setting}\`, and start programs from .venv/bin.`;
  const to = quoted(posix.join(output, '.home', posix.dirname(path)));
  const variable = variables.get(path);
  // The build does not get a value with `expand`, so it goes on installing into its home.
  const line =
    path === '.local/bin'
      ? 'PATH: {expand: .home/.local/bin:$PATH}'
      : `${variable ?? 'HOME'}: {expand: .home${variable ? `/${path.replace(/\/lib$/, '')}` : ''}}`;
  const keep = `end \`build\` with \`mkdir -p ${to}; mv ${found} ${to}/\`, and add \`${line}\` to \`env\``;
  return `${start} If the application needs it, ${keep}. Otherwise end \`build\` with \`rm -rf ${found}\`.`;
}

const known = [...variables.keys(), ...virtualenvs.keys()];

/** The places in XDG_CACHE_HOME that have installed files rather than caches. */
export const downloadsIn = ({ other }: BuildCache): string[] =>
  known.filter((path) => path.startsWith('.cache/')).map((path) => join(other, posix.relative('.cache', path)));

/**
 * Returns a note for each. It removes those in XDG_CACHE_HOME, which would otherwise count against later builds.
 * Throws errno errors.
 * @param output the subdirectory that becomes the release
 * @param isInstalled whether a directory belongs to the result of `install`, and stays
 */
export async function takeHomeFiles(
  cache: BuildCache,
  output = '',
  isInstalled = (_dir: string): boolean => false,
): Promise<string[]> {
  const { home, other } = cache;
  const notes: string[] = [];
  for (const dir of downloadsIn(cache).filter(hasFiles)) {
    const name = posix.relative(other, dir);
    notes.push(noteOn(`.cache/${name}`, `$XDG_CACHE_HOME/${name}`, output));
    if (!isInstalled(dir)) await remove(dir);
  }
  const paths = listInstalled(home).sort((one, two) => Number(known.includes(two)) - Number(known.includes(one)));
  notes.push(...paths.slice(0, notesMax).map((path) => noteOn(path, `~/${quoted(path)}`, output)));
  if (paths.length > notesMax)
    notes.push(`The build left ${paths.length - notesMax} more in its home. \`find ~\` in \`build\` lists them.`);
  return notes;
}
