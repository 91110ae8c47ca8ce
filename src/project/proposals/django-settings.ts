/** Reads a Django project's settings as text. A proposal runs no code, so it counts what it cannot judge as unsafe. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { readProjectFile } from '../manifest/project.ts';
import { readSources } from './propose-extras.ts';

export type Variables = ReadonlyMap<string, string>;

const moduleInFile = /DJANGO_SETTINGS_MODULE["'](?:,|\]\s*=)\s*["']([\w.]+)/;
const moduleInCommand = /(?:--settings[= ]|DJANGO_SETTINGS_MODULE=)["']?([\w.]+)/;
const starImport = /^([ \t]*)from (\.*)([\w.]*) import \*.*/gm;

/** Returns the file of a module such as shop/settings. The code may lie in a subdirectory, such as src. */
function findModule(dir: string, path: string): string | undefined {
  return ['.', ...namesIn(dir)]
    .flatMap((root) => [`${path}.py`, `${path}/__init__.py`].map((file) => posix.join(root, file)))
    .find((file) => existsSync(join(dir, file)));
}

/** Puts each imported file in the place of its import, with that line's indentation. `seen` ends a cycle. */
function withImports(dir: string, file: string | undefined, seen: Set<string>): string {
  if (file === undefined || seen.has(file)) return '';
  seen.add(file);
  return readProjectFile(dir, file).replace(starImport, (_, indent: string, dots: string, name: string) => {
    const base = dots === '' ? '.' : posix.join(file, '../'.repeat(dots.length));
    const imported = findModule(dir, posix.join(base, name.replaceAll('.', '/')));
    return withImports(dir, imported, seen).replace(/^/gm, indent);
  });
}

/** Returns the text of the settings with which the command starts, or '' for another project. */
export function readDjangoSettings(dir: string, line: string, variables: Variables): string {
  const fileOf = (module?: string): string | undefined => module && findModule(dir, module.replaceAll('.', '/'));
  const starters = [/\b(?:\w+\.)*[wa]sgi\b/.exec(line)?.[0], 'manage'].flatMap((module) => fileOf(module) ?? []);
  const file = fileOf(
    moduleInCommand.exec(line)?.[1] ??
      variables.get('DJANGO_SETTINGS_MODULE') ??
      moduleInFile.exec(starters.map((path) => readProjectFile(dir, path)).join('\n'))?.[1],
  );
  if (file !== undefined) return withImports(dir, file, new Set());
  // Any of these may count, so each is read like a branch.
  const candidates = readSources(dir).filter(([path]) => /\bsettings\b.*\.py$/.test(path));
  if (!candidates.some(([, text]) => text.includes('INSTALLED_APPS'))) return '';
  return candidates.map(([, text]) => text.replace(/^/gm, '  ')).join('\n');
}

const literal = String.raw`"[^"]*"|'[^']*'|\w+`;
/** `os.getenv("DEBUG", "0")`, `env.bool("DEBUG", default=False)` or `os.environ["DEBUG"]`. */
const variableRead = new RegExp(
  String.raw`([\w.]+)[([]\s*["']([A-Z_][A-Z\d_]*)["'](?:\s*,\s*(${literal})(?=\s*[,)]))?([^()[\]]*)[)\]]`,
);
const unquoted = (text: string): string => text.replace(/^["']|["']$/g, '');
const isNo = (value: string): boolean => /^(|0|f(alse)?|no?|off|none)$/i.test(value);

/** Whether the expression is false for certain, given the variables that the process gets. */
function isFalse(expression: string, settings: string, variables: Variables): boolean {
  if (/^(False|0|None)$/.test(expression)) return true;
  const [, tested, negated] = /^["'](\w+)["'] (not )?in (?:os\.)?environ$/.exec(expression) ?? [];
  if (tested !== undefined) return variables.has(tested) === (negated !== undefined);
  const read = variableRead.exec(expression);
  if (read === null) return false;
  const [call, getter = '', name = '', positional, options = ''] = read;
  const [before, after] = [expression.slice(0, read.index), expression.slice(read.index + call.length)];
  if (!/^(\w*\(\s*)*$/.test(before)) return false;
  const named = new RegExp(String.raw`\bdefault\s*=\s*(${literal})`).exec(options)?.[1];
  const ofScheme = new RegExp(String.raw`\b${name}\s*=\s*\(\s*bool,\s*(\w+)`).exec(settings)?.[1];
  const fallback = positional ?? named ?? ofScheme ?? 'None';
  if (!/^(["'\d]|(True|False|None)$)/.test(fallback)) return false;
  const value = variables.get(name) ?? unquoted(fallback);
  const rest = after.replace(/^(\.(lower|upper|strip)\(\)|\s*\))*\s*/, '');
  const [, operator, operands = ''] = /^(==|!=|in|not in)\s*(?!.*\b(?:or|if)\b)(.+)/.exec(rest) ?? [];
  if (operator !== undefined) {
    const listed = [...operands.matchAll(new RegExp(literal, 'g'))].map(([one]) => unquoted(one).toLowerCase());
    return listed.includes(value.toLowerCase()) === ['!=', 'not in'].includes(operator);
  }
  if (rest !== '') return false;
  // Python takes the text "False" for true, unless something converts it.
  const isText = variables.has(name) || /^["']/.test(fallback);
  const isConverted =
    /\b(int|\w+bool|literal_eval|eval|loads)\(/i.test(before) ||
    /bool|int$/i.test(getter) ||
    /\bcast\s*=/.test(options) ||
    ofScheme !== undefined;
  return isText && !isConverted ? value === '' : isNo(value);
}

/** Returns the names that ALLOWED_HOSTS lists outside any branch, or that the default of its variable does. */
export function allowedHostsOf(settings: string): string[] {
  let hosts: string[] = [];
  const assignments = /^ALLOWED_HOSTS(?::[^=\n]+)? *(\+?)= *([[(][^\])]*|.*(?:\n[ \t]+.*)*)/gm;
  for (const [, isAdded, expression = ''] of settings.replace(/(^|\s)#.*/gm, '').matchAll(assignments)) {
    const texts = [...expression.matchAll(/"([^"]*)"|'([^']*)'/g)].flatMap(([, one, other]) =>
      (one ?? other ?? '').split(/[ ,]+/),
    );
    // Upper case is the name of a variable.
    hosts = [...(isAdded ? hosts : []), ...texts.filter((text) => /^(\*|[a-z\d.-]+)$/.test(text))];
  }
  return hosts;
}

/** An assignment in a branch may turn DEBUG on, but only one outside any branch turns it off. */
export function mayHaveDebug(settings: string, variables: Variables): boolean {
  let isOn = false;
  for (const [, indent, expression = ''] of settings.matchAll(/^([ \t]*)DEBUG(?:: *bool)? *=(?!=)([^#\n]*)/gm)) {
    if (!isFalse(expression.trim(), settings, variables)) isOn = true;
    else if (indent === '') isOn = false;
  }
  return isOn;
}
