/** Compares the Python that a project asks for with the hosts' own, which is the one that a build has. */
import satisfies from 'semver/functions/satisfies.js';
import validRange from 'semver/ranges/valid.js';
import { ClusterError } from '../../errors.ts';
import { visible } from '../manifest/field-types.ts';
import { readToml, textAt } from '../manifest/toml.ts';
import { describeHosts, type Host } from '../pack/target-nodes.ts';
import { findPin } from '../pack/toolchain-pins.ts';
import { hostsPython } from './propose-python.ts';

const minorOf = (version = ''): string => version.split('.', 2).join('.');

/** One clause of PEP 440, or of Poetry's syntax. A clause that this does not understand allows every version. */
function meets(python: string, clause: string): boolean {
  const [, operator = '', number, wildcard] = /^([<>]=?|[=!~]=|[~^])?(\d+(?:\.\d+){0,2})(\.\*)?$/.exec(clause) ?? [];
  if (number === undefined || validRange(number) === null) return true;
  const parts = number.split('.');
  const full = [...parts, 0, 0].slice(0, 3).join('.');
  if (operator === '~=') return satisfies(python, `>=${full} ${parts.slice(0, -1).join('.')}`);
  if (operator === '!=') return !satisfies(python, wildcard ? number : full);
  if (/[<>]/.test(operator)) return satisfies(python, operator + full);
  return satisfies(python, operator.replace('==', '') + number);
}

const allows = (range: string, python: string): boolean =>
  range.split(/\|+/).some((all) =>
    all
      .replace(/(?<=[<>=~^])\s+/g, '')
      .split(/[\s,]+/)
      .every((clause) => meets(python, clause)),
  );

function readRequirements(dir: string, tool: string): { file: string; key: string; range: string }[] {
  return [
    { file: 'pyproject.toml', table: 'project.', key: 'requires-python' },
    tool === 'uv'
      ? { file: 'uv.lock', table: '', key: 'requires-python' }
      : { file: 'pyproject.toml', table: 'tool.poetry.dependencies.', key: 'python' },
  ].flatMap(({ file, table, key }) => {
    const range = textAt(readToml(dir, file), table + key)?.slice(0, 200);
    return range === undefined ? [] : { file, key, range };
  });
}

/**
 * Returns notes. Throws ClusterError 'release-invalid' if `script` gives uv or Poetry a Python that they will refuse.
 * Another script may find a second Python on the host, so it gets only a note.
 */
export function checkPythonVersion(dir: string, script: string, allHosts: Host[]): string[] {
  const commands = script.replace(/^\s*#.*/gm, '');
  const tool = /\b(uv(?= sync)|poetry(?= (?:install|sync)))/.exec(commands)?.[1];
  const makesVirtualenv = /(^|\s|\/usr\/bin\/)python3 -m venv \.?venv\b/.test(commands);
  const usesHosts = tool === 'uv' ? commands.includes(`--python ${hostsPython}`) : makesVirtualenv;
  const choosesOther = /python3\.\d|UV_PYTHON|env use|\bPATH=/.test(commands);
  if (choosesOther || (tool === undefined && !usesHosts)) return [];
  const hosts = allHosts.filter(({ python = '' }) => /^\d+\.\d+\.\d+$/.test(python));
  const describe = (some: Host[]): string => describeHosts(some, ({ python }) => `Python ${python}`);

  for (const { file, key, range } of readRequirements(dir, tool ?? 'pip')) {
    const unfit = hosts.filter(({ python = '' }) => !allows(range, python));
    if (unfit.length === 0) continue;
    const wanted = `Python ${visible(range)} (${key} in ${file})`;
    if (tool === undefined) return [`The project needs ${wanted}, but a build gets ${describe(unfit)}.`];
    const line = `${key} = ">=${minorOf(unfit[0]?.python)}${tool === 'uv' ? '' : ',<4'}"`;
    const next = `write \`${line}\` in pyproject.toml and run \`${tool} lock\`, or use hosts with the project's Python`;
    if (!usesHosts) return [`The project needs ${wanted}, but a build gets ${describe(unfit)}. If it fails, ${next}.`];
    const detail = { seen: describe(unfit), wanted, next };
    throw new ClusterError('release-invalid', "the project does not allow the hosts' Python", detail);
  }

  const pin = findPin(dir, 'python');
  if (pin === undefined) return [];
  const pinned = minorOf(pin.version);
  const found = describe(hosts.filter(({ python }) => !python?.startsWith(`${pinned}.`)));
  const remedy = tool === 'uv' && !usesHosts ? ` To use it, add \`--python ${hostsPython}\` to \`uv sync\`.` : '';
  return found === '' ? [] : [`${pin.file} names Python ${pinned}, but a build gets ${found}.${remedy}`];
}
