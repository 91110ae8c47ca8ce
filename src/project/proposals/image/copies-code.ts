/** Recognizes a Dockerfile for development, whose image lacks the project's code because Compose mounts that. */
import { posix } from 'node:path';
import type { Stage } from '../../image/dockerfile.ts';
import { copiedPathsOf, sourceFile, wordsOf } from '../../image/dockerfile.ts';
import { listProjectFiles } from './container-files.ts';

const dependencyList =
  /^(package[\w*-]*\.json|[\w.*-]*[.-]lock[\w.*]*|requirements[\w.*-]*|pyproject\.toml|Pipfile|Gemfile|go\.(mod|sum|\*)|composer\.(json|\*)|\.npmrc)\*?$/;

/** @param text the whole Dockerfile */
function bringsCode(text: string, stage: Stage): boolean {
  const own = stage.map(({ name, text: rest }) => `${name} ${rest}`).join('\n');
  const steps = /\bfrom=/.test(own) ? text : own;
  const isCode = (path: string): boolean => !path.startsWith('<<') && !dependencyList.test(posix.basename(path));
  // A mount of the whole context has no source, or `.` as its source.
  const mounted = [...steps.matchAll(/--mount=(?!\S*type=(?:cache|secret|ssh|tmpfs))(\S+)/g)].map(
    ([, options = '']) => /\b(?:source|src)=([^,]+)/.exec(options)?.[1] ?? '.',
  );
  return [...copiedPathsOf(steps), ...mounted].some(isCode);
}

/** A project without code of its own may well deploy an image that only starts from another one. */
export function leavesOutCode(dir: string, text: string, stage: Stage): boolean {
  if (bringsCode(text, stage)) return false;
  const started = [...wordsOf(stage, 'ENTRYPOINT'), ...wordsOf(stage, 'CMD')].map((word) => posix.basename(word));
  const isCode = (name: string): boolean => sourceFile.test(name) || name === 'index.html' || started.includes(name);
  return listProjectFiles(dir).some(({ name }) => isCode(name));
}
