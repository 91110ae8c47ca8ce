/** Refuses the commands of a manifest that certainly cannot start in its image. */
import { ClusterError } from '../../errors.ts';
import { type ImageSettings, imageCommand, imageDefaultPath } from '../../ports/images.ts';
import { ignoresArguments } from '../../services/expand.ts';
import { visible } from '../manifest/field-types.ts';
import { type Command, commandsOf, type Manifest } from '../manifest/manifest.ts';
import { type ImageTree, leafOf } from './image-tree.ts';
import { isChangeable, isTemporary, namesOfText, type Place, realPath } from './places.ts';

interface Folded {
  tree: ImageTree;
  settings: ImageSettings;
  places: Place[];
}

/** The fields whose commands do not go through the entrypoint. */
const directFields = /health\.exec$|^quorum\.|^snapshots\./;

/** Throws ClusterError 'release-invalid'. */
export function checkCommands(image: Folded, manifest: Manifest): void {
  const commands = commandsOf(manifest);
  const dump = manifest.snapshots?.dump;
  if (dump)
    commands.push({
      field: 'snapshots.dump',
      argv: dump,
      variables: Object.keys({ ...manifest.env, ...manifest.expand }),
    });
  for (const command of commands) {
    const { source, program } = firstProgram(command, image.settings);
    const hasOwnPath = [...command.variables, ...manifest.requires].includes('PATH');
    const isKnown = !program.includes('$') && (program.includes('/') || !hasOwnPath);
    const fault = isKnown ? findFault(image, program) : null;
    if (fault !== null) throw new ClusterError('release-invalid', `${source}: ${visible(program)} cannot run`, fault);
  }
}

/** Whether a command that begins with this program certainly fails. */
export const lacksProgram = (image: Folded, program: string): boolean => findFault(image, program) !== null;

/** An entrypoint may give its arguments any meaning, so only its own program is certain. */
function firstProgram({ field, argv }: Command, settings: ImageSettings): { source: string; program: string } {
  const entrypoint = directFields.test(field) ? [] : settings.entrypoint;
  const isImageCommand = argv[0] === imageCommand;
  if (!isImageCommand && ignoresArguments(entrypoint)) {
    throw new ClusterError(
      'release-invalid',
      `${field}: the image's ENTRYPOINT is in shell form, and would ignore this command`,
      {
        seen: visible(JSON.stringify(entrypoint), 200),
        next: 'write ENTRYPOINT as a JSON list, or set `image.entrypoint: []` in the manifest',
      },
    );
  }
  if (entrypoint[0] !== undefined) return { source: 'the entrypoint', program: entrypoint[0] };
  const [program] = isImageCommand ? settings.command : argv;
  if (program) return { source: isImageCommand ? "the image's CMD" : field, program };
  throw new ClusterError('release-invalid', 'the image has no command', {
    next: 'set `run` in the manifest, or CMD in the Dockerfile',
  });
}

function findFault({ tree, settings, places }: Folded, program: string): ClusterError['detail'] | null {
  const { workdir, env } = settings;
  const searchPath = env.PATH ?? imageDefaultPath;
  const realOf = (path: string): string => realPath(tree, path.startsWith('/') ? path : `${workdir}/${path}`);
  const kindAt = (real: string): string | undefined => leafOf(tree.get(namesOfText(real)))?.kind;
  const isPath = program.includes('/');
  const tried = (isPath ? [program] : searchPath.split(':').map((dir) => `${dir || '.'}/${program}`)).map(realOf);
  if (tried.some((real) => isChangeable(places, real) || (kindAt(real) === 'executable' && !isTemporary(real))))
    return null;

  const found = tried.find((real) => kindAt(real) !== undefined);
  if (found !== undefined) {
    return isTemporary(found)
      ? {
          seen: `${visible(found, 200)} is in a directory that starts empty on hosts`,
          next: 'move it, for example to /app',
        }
      : { seen: `${visible(found, 200)} is not executable`, next: 'run chmod +x on it in the Dockerfile' };
  }
  const seen = isPath
    ? `the image has no file ${visible(realOf(program), 200)}`
    : `it is not in the image's PATH (${visible(searchPath, 200)})`;
  if (kindAt(realOf(program)) !== undefined)
    return { seen, next: `write ./${visible(program)} for the file in WORKDIR` };
  if (/(^|\/)sh$/.test(program)) return { seen, next: 'write the command as a list that needs no shell' };
  return { seen, next: 'correct the command, or add the program to the image' };
}
