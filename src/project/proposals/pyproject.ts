/** Reads pyproject.toml, in the standard's notation and in Poetry's. */
import { allEntries, keysAt, readToml, type Table, textAt, valueAt } from '../manifest/toml.ts';

interface Pyproject {
  table: Table;
  name: string | undefined;
  scripts: string[];
  /** The packages for production with their extras, in lower case: `celery[redis]` gives both names. */
  dependencies: string[];
  /** Whether it may take a dependency from the source. */
  hasLocalPackage: boolean;
}

const textsIn = (value: unknown): string[] =>
  allEntries(value).flatMap(([, one]) => (typeof one === 'string' ? one : []));

function namesIn(requirement: string): string[] {
  const withExtras = /^\s*[a-z][\w.-]*\s*(\[.*?])?/.exec(requirement.toLowerCase())?.[0];
  return withExtras?.match(/[\w.-]+/g) ?? [];
}

export function readPyproject(dir: string): Pyproject {
  const table = readToml(dir, 'pyproject.toml');
  const requirements = [
    ...textsIn(valueAt(table, 'project.dependencies')),
    ...keysAt(table, 'tool.poetry.dependencies'),
    ...textsIn(valueAt(table, 'tool.poetry.dependencies')),
  ];
  const sources = ['uv', 'poetry.dependencies', 'poetry.dev-dependencies', 'poetry.group'].flatMap((path) =>
    allEntries(valueAt(table, `tool.${path}`)),
  );
  return {
    table,
    name: textAt(table, 'project.name') ?? textAt(table, 'tool.poetry.name'),
    scripts: [...keysAt(table, 'project.scripts'), ...keysAt(table, 'tool.poetry.scripts')],
    dependencies: requirements.flatMap(namesIn),
    hasLocalPackage:
      sources.some(([key]) => ['path', 'file', 'workspace', 'find-links'].includes(key)) ||
      textsIn(table).some((text) => /\bfile:/.test(text)),
  };
}
