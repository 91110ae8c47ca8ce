/** Finds the code of a unit: the directory of an application, or one program in a directory of the system. */
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, resolve } from 'node:path';
import { isWithin } from '../../systemd/adoption-record.ts';
import { type UnitSettings, wordsOf } from '../../systemd/unit-settings.ts';

const interpreters =
  /^(node(js)?|np[mx]|yarn|pnpm|bun|deno|tsx|pm2-runtime|python|pypy|gunicorn|uvicorn|uwsgi|daphne|celery|flask|poetry|pipenv|uv|ruby|bundler?|rbenv|puma|java|dotnet|php|perl|(ba|da|z)?sh|env)[\d.]*$/;
export const sourceFile = /\.([cm]?[jt]sx?|py|rb|ru|php|pl|pm|sh|jar|war|dll|go|so)$/;
const searchPath = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin'];
const projectMarks = ['package.json', 'pyproject.toml', 'requirements.txt', 'Gemfile', 'composer.json', '.git'];

/** A directory that holds more than one application. */
export function isSharedDirectory(path: string): boolean {
  const system = /^\/(usr(\/local)?)?\/?(s?bin|lib(64|exec|\/[\w-]+-linux-\w+)?|share|src)?$/;
  const other = /^\/(opt|srv|mnt|etc|tmp|root|home(\/[^/]+)?|var(\/(lib|log|opt|tmp|cache|www))?)$/;
  return system.test(path) || other.test(path) || /^\/(proc|sys|dev|run|boot)(\/|$)/.test(path);
}

/** Resolves the links of a path, whose last parts may exist only in a release. */
export function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path === dirname(path) ? path : join(realPath(dirname(path)), basename(path));
  }
}

/** Returns the path as the unit names it, or '' if the unit does not show where its code is. */
export function findCode(unit: UnitSettings): string {
  const start = unit.commands.find(({ setting }) => setting === 'ExecStart');
  if (start === undefined) return '';
  const exists = (path: string): boolean => existsSync(join(unit.RootDirectory, path));
  const program = searchPath.map((dir) => resolve(dir, start.path)).find(exists) ?? start.path;
  const cwd = unit.WorkingDirectory.replace(/^[!-]/, '');
  const isState = wordsOf(unit.StateDirectory).some((name) => cwd === join('/var/lib', name));
  const home = isAbsolute(cwd) && !isSharedDirectory(cwd) && !isState ? resolve(cwd) : '';
  const around = (file: string): string => (home !== '' && isWithin(home, file) ? home : projectOf(file, exists));
  if (!interpreters.test(basename(program))) return isAbsolute(program) ? around(program) : '';
  const script = start.args.find((word) => !word.startsWith('-') && !word.startsWith('/etc/') && sourceFile.test(word));
  if (script !== undefined && [cwd, script].some(isAbsolute)) return around(resolve(cwd, script));
  return home || (/\/\.?venv\/bin$/.test(dirname(program)) ? around(program) : '');
}

/** The application's directory, or the file itself if it shares its directory with other programs. */
function projectOf(file: string, exists: (path: string) => boolean): string {
  const nearest = dirname(file).replace(/(\/\.?venv)?\/(s?bin|dist|build)$|\/node_modules\/\.bin$/, '') || '/';
  for (let dir = nearest; !isSharedDirectory(dir); dir = dirname(dir))
    if (projectMarks.some((mark) => exists(join(dir, mark)))) return dir;
  return isSharedDirectory(nearest) ? file : nearest;
}

/** The result of `findCode` as a real path of the host, or ''. */
export function detectCode(unit: UnitSettings): string {
  const found = findCode(unit);
  return found && realPath(join(unit.RootDirectory, found));
}
