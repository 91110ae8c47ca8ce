/** Decides whether a denied write was meant for the release, and whether it matters. Pure. */
import { isWithin } from '../base/paths.ts';

/** The paths of a release as its manifest has them. */
export interface ReleasePaths {
  writable: string[];
  data: string[];
  /** Only for an image. */
  workdir?: string | undefined;
}

/** These programs go on as if the write had succeeded. */
const harmless = [
  /\b(info|notice|debug)\b["\]]?[:,\]](?!.*\b(error|warning|PHP message)\b)/i,
  /\blevel=(info|debug)\b/i,
  /\.npm\b|\bnpm warn\b|__pycache__|\.(bash|ash|python)_history|matplotlib|fontconfig|\.gunicorn\b/i,
  /config autosave|autosave config|could not clean default\/global storage|\/caddy\/instance\.uuid/,
  // The service's user owns all that it can write.
  /\b(chown|chgrp|chmod)\b|changing (ownership|group|permissions)/,
];

export const isHarmless = (text: string): boolean => harmless.some((pattern) => pattern.test(text));

/** Returns true if a release that is no image may write there. `path` is that of a `DeniedWrite`. */
export const isOpenPath = (path: string, { writable, data }: ReleasePaths): boolean =>
  [...writable, ...data].some((dir) => isWithin(path, dir));
