/**
 * The rule for every command of a proposal: its files exist or the proposed build makes them, and a lone script needs
 * evidence that it serves. A wrong proposal is worse than none, because `deploy --yes` runs it.
 */
import { lstatSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { visible } from '../manifest/field-types.ts';
import { readProjectFile, readStart } from '../manifest/project.ts';
import { commandsIn, filesOfCommand, filesOfScript, type StartedFile } from '../pack/command-files.ts';
import { findTraits } from '../pack/traits.ts';
import { compiledElsewhere, isOfPackage, type Prediction, predictFile } from './build-outputs.ts';
import type { Framework, Toolchain } from './proposal-parts.ts';

/** Where the files of the proposed release come from. */
export interface Origin {
  dir: string;
  /** The commands of `install` and `build`, or ''. */
  script: string;
  framework: Framework | null;
  toolchain: Toolchain | undefined;
}

export type Verdict =
  | { kind: 'allowed'; notes: string[] }
  /** Both are clauses. Without a remedy, the advice for the project's language applies. */
  | { kind: 'refused'; reason: string; remedy?: string };

function exists(dir: string, path: string): boolean {
  // A link may lead to a file that only the hosts have.
  if (!path.includes('*')) return orElse(() => lstatSync(join(dir, path)), null) !== null;
  const [first = '', ...rest] = path.split('/');
  const pattern = new RegExp(`^${first.split(/\*+/).map(RegExp.escape).join('.*')}$`);
  const names = namesIn(dir).filter((name) => pattern.test(name));
  return names.some((name) => exists(join(dir, name), rest.join('/')));
}

/** A module with another name may come from a package, and gunicorn's own settings may change the directory. */
function isOwnModule(dir: string, path: string): boolean {
  const [top = ''] = path.split(/[/.]/);
  const isOwn = /^(app|main|server|[aw]sgi)$/.test(top) || exists(dir, `${top}/__init__.py`);
  return isOwn && !exists(dir, 'gunicorn.conf.py') && !exists(dir, 'setup.py');
}

function predict(origin: Origin, { path, spellings, kind }: StartedFile): Prediction {
  const { dir, script, framework, toolchain } = origin;
  if (spellings.some((one) => exists(dir, one))) return 'written';
  if (kind === 'module') return isOwnModule(dir, path) ? 'missing' : 'written';
  // Packing checks the packages that the user has installed.
  if (isOfPackage(path) && path.startsWith('.venv/') && exists(dir, '.venv')) return 'written';
  if (framework?.buildOutput) return predictFile(dir, script, posix.join(framework.buildOutput, path));
  if (path.startsWith('bin/') && toolchain?.locate(posix.basename(path)) === path) return 'written';
  return predictFile(dir, script, path);
}

function remedyFor({ dir, script }: Origin, path: string): string {
  const compiled = compiledElsewhere(dir, path);
  if (compiled)
    return `the compiler probably writes ${visible(compiled, 200)}, so correct the command and deploy again`;
  if (path.startsWith('.venv/')) return 'list the packages in requirements.txt, or create that virtual environment';
  if (isOfPackage(path)) return 'add its package to the dependencies, and update the lock file';
  if (exists(dir, 'pom.xml')) return 'run `mvn package` and deploy again';
  if (exists(dir, 'build.gradle*')) return 'build it with Gradle and deploy again';
  if (script !== '') return 'the build does not write it either, so correct the command or the build';
  return exists(dir, 'package.json')
    ? 'correct the command, build the project, or give it a script `build` and a lock file'
    : 'correct the command, or build the project and deploy again';
}

export const maintenanceName =
  /(^|[-_.])(reset|drop|wipe|clean(up)?|seed|migrate|backup|restore|build|install|setup|deploy|release|tests?|dev|stop)([-_.]|$)/i;
const serverName = /^(start|(run[-_]?)?(server?|web|worker))([-_](server|app|web|prod\w*))?(\.\w+)?$/;
const launcherName = /^(run|app|launch|boot|(docker-)?entrypoint)(\.\w+)?$/;
/** These lines may name a server or a port without starting anything. */
const servesNothing =
  /(^|\s)(echo|printf|curl|wget|psql|pg_\w+|mysql\w*|redis-cli|mongo\w*|ssh|docker|p?kill(all)?|p?grep|systemctl|service|install)\s/;
const serving = [
  /\.listen\(|\b(createServer|serve_forever|(TCP|HTTP)Server|run_app)\b|\b(Bun|Deno)\.serve\b|\bapp(\.run\(|->start)/,
  /(^|[\s/])((guni|uvi|hyper|uni)corn|daphne|waitress-serve|uwsgi|puma|rackup|httpd|http\.server)(\s|\.run|$)/,
  /\b(rails s(erver)?|(next|npm|yarn) start|(flask|caddy|streamlit) run|phx\.server|php -S|TCP\d?-LISTEN|nc -\w*l)/,
  /(^\s*exec |\bjava |--?(listen|bind|addr|http)).*\$\{?PORT\b|^require ["']sinatra/,
];

const hasServer = (text: string): boolean =>
  text
    .replace(/^\s*(#|\/\/).*|\\\r?\n/gm, ' ')
    .split(/\n|&&/)
    .some((line) => !servesNothing.test(line) && serving.some((pattern) => pattern.test(line)));

const isCompiled = (dir: string, path: string): boolean =>
  orElse(() => findTraits(path, readStart(join(dir, path), 1024))?.target, undefined) !== undefined;

function seemsToServe(dir: string, name: string): boolean {
  if (isCompiled(dir, name)) return true;
  const text = readProjectFile(dir, name);
  if (maintenanceName.test(name)) return false;
  if (hasServer(text)) return true;
  // A script such as start.sh ends by handing over to the application.
  const last = commandsIn(text).at(-1) ?? [];
  const files = filesOfCommand(last);
  if (files.some(({ path }) => hasServer(readProjectFile(dir, path)))) return true;
  const isMaintenance = last.some((word) => maintenanceName.test(posix.basename(word)));
  if (isMaintenance || servesNothing.test(last.join(' '))) return false;
  const startsBinary = last.includes('-jar') || files.some(({ path }) => isCompiled(dir, path));
  if (launcherName.test(name)) return startsBinary;
  return serverName.test(name) && (startsBinary || last[0] === 'exec' || files.length > 0);
}

/** A shell script goes on after most failures, so only its last file counts. */
function filesBehind(dir: string, { path }: StartedFile): StartedFile[] {
  const text = isOfPackage(path) ? '' : readProjectFile(dir, path);
  return /^#!.*\b(ba)?sh\b/.test(text) && !path.includes('/') ? filesOfScript(text).slice(-1) : [];
}

/**
 * Throws errno errors.
 * @param run the command as the manifest has it
 * @param loneFile its program, if nothing suggests it but that it is the only executable
 */
export function checkCommand(origin: Origin, run: string | string[], loneFile?: string): Verdict {
  const { dir } = origin;
  if (loneFile !== undefined && !seemsToServe(dir, loneFile))
    return { kind: 'refused', reason: `nothing shows that ${visible(loneFile)}, the only executable, starts a server` };
  const line = [run].flat().at(-1) ?? '';
  const notes: string[] = [];
  for (const file of filesOfScript(line).flatMap((one) => [one, ...filesBehind(dir, one)])) {
    const prediction = predict(origin, file);
    const path = visible(file.path, 200);
    if (prediction === 'unknown') notes.push(`${path} does not exist yet. Check that the build writes it.`);
    if (prediction !== 'missing') continue;
    const reason = `\`${visible(line, 200)}\` needs ${path}, which does not exist`;
    return { kind: 'refused', reason, remedy: remedyFor(origin, file.path) };
  }
  return { kind: 'allowed', notes };
}
