/** Finds the files that a failed build has missed among those that the upload left out. The build's output is untrusted. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { visible } from '../manifest/field-types.ts';
import { ignoreFile } from './ignore-rules.ts';

const reasons = {
  git: 'git ignores it. If the build needs your copy, remove it from .gitignore or add it with `git add -f`',
  listed: `${ignoreFile} or a default rule ignores it. If the build needs your copy, remove the pattern there or add one with \`!\``,
  env: 'it may have secrets. If the build needs its variables, use `env` and `buildSecrets`',
  data: 'it is in `data`. If the build needs it, move it or list it in `initialData`',
};

export interface LeftOut {
  /** The real path of the project. */
  root: string;
  /** By relative path. A directory ends with a slash, and stands for its content. */
  paths: Map<string, keyof typeof reasons>;
}

const namesMax = 200;

/** Takes quoted text, words with a dot or a slash, and the subject of a shell's message. Other words are prose. */
function namesInLine(line: string): string[] {
  const module = /No module named '([\w.]+)'/.exec(line)?.[1];
  if (module !== undefined) return [module.replaceAll('.', '/')];
  // The file that asks for the missing one exists.
  const text = line.replace(/ (imported from|from|in) ['"]?\S*\/.*/, '');
  const quoted = [...text.matchAll(/(?<!\w)['"`‘]([^'"`’]+)['"`’]/g)].map(([, name = '']) => name);
  const words = text.split(/[\s'"`‘’:,()]+/).map((word) => word.replace(/\.$/, ''));
  const subject = /([^\s:]+): [Nn]o (?:such|matching) file|can't cd to (\S+)/.exec(text)?.slice(1).join('') ?? [];
  return [...quoted, ...words.filter((word) => /[./]/.test(word))].concat(subject);
}

/** An import may omit the extension, or say .js for .ts. */
function namesFile(wanted: string, file: string): boolean {
  const stem = file.replace(/\.(d\.ts|[cm]?[jt]sx?|json|vue|svelte|s?css|py|rb)$/, '');
  return wanted === file || (stem !== file && wanted.replace(/\.[cm]?js$/, '') === stem);
}

/** A name may begin above the project, or in any of its directories. */
const endAlike = (one: string[], other: string[]): boolean =>
  one.toReversed().every((part, at) => part === (other.at(-1 - at) ?? part));

/** Returns the path in the project that `wanted` names, if that is `leftOut` or below it. */
function locate(root: string, leftOut: string, wanted: string[]): string | null {
  const parents = leftOut.split('/').filter(Boolean);
  const name = parents.pop() ?? '';
  const last = wanted.at(-1) ?? '';
  if (!leftOut.endsWith('/')) return namesFile(last, name) && endAlike(wanted.slice(0, -1), parents) ? leftOut : null;

  const at = wanted.lastIndexOf(name);
  if (at === -1 || !endAlike(wanted.slice(0, at), parents)) return null;
  if (at === wanted.length - 1 || last.includes('*')) return leftOut;
  const dir = posix.join(leftOut, ...wanted.slice(at + 1, -1));
  const file = namesIn(join(root, dir)).find((one) => namesFile(last, one));
  return file === undefined ? null : posix.join(dir, file);
}

/**
 * Returns advice about the last such file, or null. Never throws.
 * @param complaints the lines of the build that report something as missing
 */
export function adviseOnMissedFile({ root, paths }: LeftOut, complaints: string[]): string | null {
  const names = [...new Set(complaints.toReversed().flatMap(namesInLine))].slice(0, namesMax);
  for (const name of names) {
    // Without `..`, the output cannot lead out of the project. The others are the usual aliases of bundlers.
    const wanted = name.split('/').filter((part) => !['', '.', '..', '@', '~'].includes(part));
    if (wanted.includes('node_modules') || wanted.includes('site-packages')) continue;
    for (const [leftOut, reason] of paths) {
      const path = locate(root, leftOut, wanted);
      if (path !== null && existsSync(join(root, path)))
        return `${visible(path, 200)} was not uploaded, because ${reasons[reason]}`;
    }
  }
  return null;
}
