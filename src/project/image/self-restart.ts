/**
 * Finds a start script that runs itself again as another user. As root it would never end, because a change of user has
 * no effect. This only chooses the user: the host stops a loop that it misses (sandbox/image/program.ts).
 */
import { posix } from 'node:path';
import { type ImageSettings, imageDefaultPath } from '../../ports/images.ts';
import type { Contents } from './contents.ts';
import { type ImageTree, leafOf } from './image-tree.ts';
import type { IndexEntry } from './layer-index.ts';
import { namesOfText } from './places.ts';

export interface StartFiles {
  tree: ImageTree;
  contents: Contents;
  settings: Pick<ImageSettings, 'workdir' | 'env'>;
}

const scriptBytesMax = 128 * 1024;
const scriptsMax = 16;
const changesUser = /(?:^|[\s/;&|(])(?:gosu|su-exec|setpriv|runuser|su|sudo|chroot|chpst|(?:s6-)?setuidgid|setuser)\s/;
const ownPath = /\$\{?(?:0|BASH_SOURCE)\b/;
/** These name the script's directory, and so another program. */
const ownDirectory = /dirname\s+(?:--\s+)?"?\$\{?(?:0|BASH_SOURCE)\b|\$\{(?:0|BASH_SOURCE)(?:\[0\])?%/g;

/**
 * Returns the words after the program that changes the user, or null if no script starts itself again. One of them
 * usually names that user. Throws like `Contents.read`.
 * @param words those of the entrypoint and of all commands. It also reads the shell scripts that their scripts name
 */
export async function findSelfRestart(image: StartFiles, words: string[]): Promise<string[] | null> {
  const scripts = new Map<IndexEntry, string>();
  const add = (word: string): void => {
    const file = findFile(image, word);
    if (file !== undefined && !scripts.has(file) && scripts.size < scriptsMax) scripts.set(file, posix.basename(word));
  };
  for (const word of words.flatMap(wordsOf)) add(word);
  for (const [file, name] of scripts) {
    const text = await image.contents.read(file);
    if (text.includes('\0')) continue;
    const lines = text.replace(/\\\n/g, ' ').match(/^[ \t]*[^#\s].*/gm) ?? [];
    const found = lines.map((line) => restartIn(line, name)).find((one) => one !== null);
    if (found !== undefined) return found;
    for (const word of lines.flatMap(wordsOf)) if (/\.sh$|entrypoint$/.test(word)) add(word);
  }
  return null;
}

const wordsOf = (text: string): string[] => text.match(/[\w./+-]+/g) ?? [];

function restartIn(line: string, scriptName: string): string[] | null {
  const change = changesUser.exec(line);
  if (change === null || /^\s*(echo|printf)\s/.test(line)) return null;
  const rest = line.slice(change.index + change[0].length).replace(ownDirectory, '');
  const words = wordsOf(rest);
  // `gosu redis redis` in a wrapper of the same name starts the server.
  const namesItself = /\.sh$|entrypoint/.test(scriptName) && words.some((word) => posix.basename(word) === scriptName);
  return ownPath.test(rest) || namesItself ? words : null;
}

function findFile({ tree, settings: { workdir, env } }: StartFiles, word: string): IndexEntry | undefined {
  const directories = word.includes('/') ? ['.'] : [...(env.PATH ?? imageDefaultPath).split(':'), '.'];
  const files = directories.map((dir) => leafOf(tree.resolve(namesOfText(posix.resolve(workdir, dir, word)))?.node));
  const file = files.find((one) => one !== undefined);
  return file !== undefined && file.size > 0 && file.size <= scriptBytesMax ? file : undefined;
}
