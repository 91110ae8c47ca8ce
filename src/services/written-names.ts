/**
 * The name of a file that an application has written can be a secret, such as the id of a session. Plans, errors and
 * conditions reach pipelines and chat rooms, so they give only its directory. It uses only Node.js builtins.
 */
import { posix } from 'node:path';

/** Fits after "a file in". It is quoted, because the application may have named the directory too. */
export const quotedDirectoryOf = (path: string): string => JSON.stringify(posix.dirname(path));

export const filesText = (count: number): string => (count === 1 ? '1 file' : `${count} files`);

const withoutName = (path: string): string => `${path.slice(0, path.lastIndexOf('/') + 1)}…`;

/** For a message of a program such as cp or rsync, which quotes its paths. */
export const withoutFileNames = (message: string): string =>
  message.replace(/(?<!\w)(["'])(.+?)\1(?!\w)/g, (_, quote: string, path: string) => quote + withoutName(path) + quote);
