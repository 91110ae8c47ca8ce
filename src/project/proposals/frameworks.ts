/** Applies framework-table.ts to a project. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readPackageJson } from '../manifest/project.ts';
import { type Config, computed, configOf, dependsOn, type Layout, readConfig } from './framework-config.ts';
import { frameworkTable, type Row, type Server } from './framework-table.ts';
import { buildCallOf, buildScriptOf, callOf, readScripts, withCalledScripts } from './package-scripts.ts';
import type { Detect, Framework } from './proposal-parts.ts';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

const isMarked = (dir: string, { packages, files }: Row): boolean =>
  (!packages && !files) || dependsOn(dir, ...(packages ?? [])) || (files ?? []).some((file) => has(dir, file));

/** Matches the command that builds a framework. */
export const buildCommandOf = ({ build, buildAlias }: Row): RegExp =>
  buildCallOf([build, buildAlias].filter(Boolean).join('|') || '(?!)');

/** `script` is the script of package.json that runs the framework's build. */
function inspect(dir: string, row: Row): { config: Config; script: string | undefined } {
  const callIn = (name: string): string | undefined =>
    buildCommandOf(row).exec(withCalledScripts(dir, readScripts(dir).get(name) ?? ''))?.[0];
  // Other scripts may build a variant, or publish the site.
  const others = [...readScripts(dir).keys()].filter((name) =>
    /^(\w+[:-]build|build[:-](docs|site|prod\w*))$/.test(name),
  );
  const script = [buildScriptOf(dir) ?? [], others].flat().find(callIn);
  const text = (row.config ?? []).map((name) => readConfig(dir, name)).join('\n');
  return { config: configOf(dir, text, callIn(script ?? '') ?? ''), script };
}

function describeServer(
  row: Row,
  server: Server,
  ...[dir, line, isSource, domain]: Parameters<Detect>
): Framework | null {
  const { file, builtFiles, command, fields = {}, note } = server;
  // A site may have a library among its tools.
  const isLibraryUsed = row.packages?.some((name) => readPackageJson(dir)?.dependencies?.[name] !== undefined);
  const isUsed = command?.test(line) ?? (file ? (isSource || !builtFiles) && isMarked(dir, row) : isLibraryUsed);
  if (!isUsed && !builtFiles?.every((path) => has(dir, path))) return null;
  const { config } = inspect(dir, row);
  const path = typeof file === 'function' ? file(config) : file;
  if (file && !path) return null;
  const start = path && !path.includes(computed) ? { start: `node ${path}` } : {};
  const notes = [note?.(config, domain) || []].flat();
  return { name: row.name, port: row.port ?? 3000, ...start, ...(builtFiles && { inImage: {} }), fields, notes };
}

/** Finds the project's server. */
export const detectFramework: Detect = (...project) => {
  const [dir] = project;
  for (const row of frameworkTable) {
    const { server, development, addressVariable, build } = row;
    const found = typeof server === 'function' ? server(...project) : server && describeServer(row, server, ...project);
    if (!found) continue;
    const lacksBuild = build && /^(node|next) /.test(found.start ?? '') && buildScriptOf(dir) === undefined;
    const complete = (framework: Framework): Framework => ({
      ...(development && { development: callOf(development) }),
      ...(addressVariable && { addressVariable }),
      ...framework,
      ...(lacksBuild && { afterInstall: [`npx ${build}`, ...(framework.afterInstall ?? [])] }),
      ...(framework.inWholeProject && { inWholeProject: complete(framework.inWholeProject) }),
    });
    return complete(found);
  }
  return null;
};

export interface Bundle extends Layout {
  row: Row;
  base: string;
  /** The script of package.json that builds it. */
  script: string | undefined;
}

/** Finds the project's files for the browser. */
export function detectBundle(dir: string): Bundle | null {
  for (const row of frameworkTable) {
    if (row.layout === undefined || !isMarked(dir, row)) continue;
    const { config, script } = inspect(dir, row);
    const layout = row.layout(config);
    if (layout !== null) return { base: '', ...layout, row, script };
  }
  return null;
}
