/** Finds what the installation of a project's packages reads beyond the inputs of install-inputs.ts. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import type { BuildRecipe } from '../../ports/builds.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { matchInstallInputs } from '../pack/install-inputs.ts';
import { listPackages } from '../pack/workspace-package.ts';
import { lifecycleScripts, withoutHookCommands } from './git-hooks.ts';

export interface InstallNeeds {
  /** For `installFiles`. */
  files: string[];
  /** The project's own lifecycle scripts that need the source, and can run after the installation. */
  laterScripts: string[];
  /** Names everything else that needs the source. */
  obstacles: string[];
}

const lastScripts = ['postinstall', 'prepare'];
/** These commands read only inputs. */
const needsNoSource = /^(npx (-y |--yes )?)?(patch-package( --error-on-\w+)*|only-allow \w+|is-ci|true|exit 0|)$/;

/** @param root the top of the workspace that `dir` is a package of */
export function findNodeNeeds(dir: string, root = dir): InstallNeeds {
  const needs: InstallNeeds = { files: [], laterScripts: [], obstacles: [] };
  for (const path of new Set(['.', ...listPackages(root)])) {
    const at = join(root, path);
    const isOwn = at === join(dir, '.');
    const file = posix.join(path, 'package.json');
    const text = ['package.json', 'pnpm-workspace.yaml'].map((name) => readProjectFile(at, name)).join('\n');
    const { scripts = {} } = readPackageJson(at) ?? {};
    for (const name of lifecycleScripts) {
      const commands = withoutHookCommands(scripts[name] ?? '').split(/&&|\|\||;/);
      if (commands.every((command) => needsNoSource.test(command.trim()))) continue;
      // A proposal hides the script by its name, which a dependency could have too.
      if (isOwn && lastScripts.includes(name) && text.split(`"${name}"`).length === 2) needs.laterScripts.push(name);
      else needs.obstacles.push(`\`${name}\` of ${file}`);
    }
    for (const local of localDependencies(at, text)) {
      if (isOwn && /\.(tgz|tar\.gz)$/.test(local) && isDataPath(local)) needs.files.push(local);
      else needs.obstacles.push(`the dependency ${local} of ${file}`);
    }
    for (const name of isOwn ? ['binding.gyp'] : ['binding.gyp', 'prisma.config.ts'])
      if (existsSync(join(at, name))) needs.obstacles.push(posix.join(path, name));
    // A manager links a package's program only if its file exists.
    if (path !== '.' && !isOwn && /"bin"\s*:/.test(text)) needs.obstacles.push(`\`bin\` of ${file}`);
    if (/(injected"|inject-?workspace-?packages)\s*[:=]\s*true/i.test(text + readProjectFile(at, '.npmrc')))
      needs.obstacles.push('injected packages');
  }
  return needs;
}

/** Overrides and catalogs can name a path too, so this searches the whole text. */
function localDependencies(dir: string, text: string): string[] {
  const { dependencies, devDependencies, optionalDependencies } = readPackageJson(dir) ?? {};
  const ranges = Object.values({ ...dependencies, ...devDependencies, ...optionalDependencies }).map(String);
  const named = [...text.matchAll(/:\s*["']?(?:file|link|portal|exec):([^"'\r\n]+)/g)].map(([, path = '']) => path);
  const plain = ranges.filter((range) => /^\.|^[^:]+\.(tgz|tar\.gz)$/.test(range));
  return [...new Set([...named, ...plain].map((path) => posix.normalize(path)))];
}

/** Follows `-r` and `-c` from requirements.txt. */
export function findPipNeeds(dir: string): InstallNeeds {
  const lists = new Set(['requirements.txt']);
  const [archives, obstacles]: [string[], string[]] = [[], []];
  for (const list of lists)
    for (const written of readProjectFile(dir, list).split('\n')) {
      const line = written.replace(/(^|\s)#.*/, '').trim();
      const [, option = '', value = ''] = /^(-\w|--[\w-]+)?[\s=]*([^\s;]*)/.exec(line) ?? [];
      if (/\bfile:/.test(line)) obstacles.push(line);
      else if (line.includes('://')) continue;
      else if (/^(-[rc]|--requirement|--constraint)$/.test(option)) lists.add(posix.join(list, '..', value));
      else if (option === '' && /\.(whl|zip|tar\.gz)$/.test(value)) archives.push(posix.normalize(value));
      else if (/^(-[ef]|--editable|--find-links)$/.test(option) || /^\.|\//.test(line)) obstacles.push(line);
    }
  const isInput = matchInstallInputs([]);
  const files = [...lists, ...archives].filter((path) => !isInput(path));
  return { files, laterScripts: [], obstacles: [...obstacles, ...files.filter((path) => !isDataPath(path))] };
}

/** These mistakes can give an incomplete release without a failure. */
export function notesOnInstall(dir: string, root: string, { install }: Pick<BuildRecipe, 'install'>): string[] {
  if (install === undefined) return [];
  const { script, inputs } = install;
  const [variable] = /\bCLAUDECLUSTER_(COMMIT|VERSION)\b/.exec(script) ?? [];
  const notes = variable ? [`\`install\` does not get ${variable}. Move that command to \`build\`.`] : [];
  if (inputs.length > 0 || script.includes('--ignore-scripts')) return notes;
  const node = /\b(p?npm|yarn|bun)\b/.test(script) ? findNodeNeeds(dir, root) : null;
  const names = [
    ...(node?.laterScripts ?? []).filter((name) => !script.includes(name)).map((name) => `\`${name}\` of package.json`),
    ...(node?.obstacles ?? []),
    ...(script.includes('-r requirements.txt') ? findPipNeeds(dir).obstacles : []),
    ...(script.match(/\bpip3? install (-e )?\.(?![\w/.])/g) ?? []).map((command) => `\`${command}\``),
  ].map((name) => visible(name, 200));
  if (names.length === 0) return notes;
  const remedy = 'List the files in `installFiles`, or install in `build`.';
  return [...notes, `\`install\` does not see the source, which ${namesText(names)} may need. ${remedy}`];
}
