/**
 * Chooses how a command starts in an image of Cloud Native Buildpacks. Its ENTRYPOINT is one process type, usually the web
 * server, which would take any command as its arguments.
 */
import { accessSync, constants, existsSync, readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn, orElse } from '../../base/files.ts';
import { quoted } from '../../base/shell.ts';
import { type ImageSettings, imageDefaultPath } from '../../ports/images.ts';

const processTypes = '/cnb/process';
/** It adds the variables of the buildpacks, and runs their start scripts. */
const launcher = '/cnb/lifecycle/launcher';
const pathFiles = ['env', 'env.launch'].flatMap((dir) =>
  ['', '.prepend', '.append', '.override', '.default'].map((suffix) => `${dir}/PATH${suffix}`),
);

export const isProcessType = ([program = '', ...rest]: string[]): boolean =>
  posix.dirname(program) === processTypes && rest.length === 0;

/**
 * Returns the command that starts `argv`, or null if that names neither a process type nor a program. `root` has the
 * image's files, and `path` is the command's PATH.
 */
export function throughLauncher(
  argv: string[],
  root: string,
  { workdir, env }: ImageSettings,
  path = imageDefaultPath,
): string[] | null {
  const [name = ''] = argv;
  const isProgram = (file: string): boolean => isExecutable(join(root, posix.resolve(workdir, file)));
  if (name.startsWith('/cnb/')) return argv;
  // A process type may ignore its arguments.
  if (argv.length === 1 && isProgram(`${processTypes}/${name}`)) return [`${processTypes}/${name}`];

  const listed = [...path.split(':'), ...pathOfLayers(root, env.CNB_LAYERS_DIR ?? '/layers')];
  const directories = listed.filter((dir) => !dir.startsWith('/cnb/'));
  const candidates = name.includes('/') ? [name] : directories.map((dir) => posix.join(dir, name));
  if (!candidates.some(isProgram)) return null;
  // Only with bash does the launcher read the profile scripts. It would evaluate separate words once more.
  if (existsSync(join(root, '/bin/bash'))) return [launcher, `exec ${argv.map(quoted).join(' ')}`];
  return [launcher, '--', ...argv];
}

function isExecutable(file: string): boolean {
  return orElse(() => {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  }, false);
}

/** The directories that the launcher adds to PATH. */
function pathOfLayers(root: string, top: string): string[] {
  const below = (dir: string): string[] => namesIn(join(root, dir)).map((name) => posix.join(dir, name));
  const listedIn = (file: string): string[] => orElse(() => readFileSync(join(root, file), 'utf8').split(':'), []);
  return below(posix.resolve('/', top))
    .flatMap(below)
    .flatMap((layer) => [`${layer}/bin`, ...pathFiles.flatMap((file) => listedIn(`${layer}/${file}`))]);
}
