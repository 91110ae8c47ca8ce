/**
 * Reads the files and commands of one application from docs/guides/frameworks.md, so that the page shows what is
 * tested.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { z } from 'zod';
import { repoRoot } from '../../support/cli.ts';
import type { Project } from './project.ts';

export interface Recipe {
  /** Code blocks that begin with a comment such as `# PATH` or `# at the end of PATH`. */
  files: { path: string; text: string; isAppended: boolean }[];
  name: string;
  port: number;
  /** The Debian packages that the manifest names. */
  packages: string[];
  /** The commands of the `sh` block: all but claudecluster's as one script, and those as argument lists. */
  build: string;
  /** What precedes the first deployment. None of them asks a question. */
  setUp: string[][];
  deploy: string[];
}

export interface Section extends Pick<Recipe, 'files'> {
  text: string;
  /** The lines of its first `sh` block that is not a file. */
  lines: string[];
}

const fileComment = /^(?:#|--|(?:<\?php )?\/\/) (at the end of )?(\S+)\n/;

/** Reads up to the next heading of any level. Throws if the page has no such heading. */
export function readSection(heading: string): Section {
  const page = readFileSync(join(repoRoot, 'docs/guides/frameworks.md'), 'utf8');
  const section = page.split(/^###? /m).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`docs/guides/frameworks.md has no section "${heading}"`);
  const blocks = [...section.matchAll(/^```(\w+)\n(.*?)^```$/gms)].map(([, language, text = '']) => ({
    language,
    text,
  }));
  const files = blocks.flatMap(({ text }) => {
    const [, atEnd, path] = fileComment.exec(text) ?? [];
    return path === undefined ? [] : [{ path, text, isAppended: atEnd !== undefined }];
  });
  const commands = blocks.find(({ language, text }) => language === 'sh' && !fileComment.test(text));
  return { text: section, files, lines: commands?.text.trimEnd().split('\n') ?? [] };
}

/** Throws if the page has no such section, or if that lacks a manifest or a `deploy` command. */
export function readRecipe(heading: string): Recipe {
  const { files, lines } = readSection(heading);
  const isOurs = (line: string): boolean => line.startsWith('claudecluster ');
  const commands = lines.filter(isOurs).map((line) => line.replace(/ +#.*/, '').split(' '));
  const manifest = files.find(({ path }) => path.endsWith('claudecluster.yaml'));
  const deploy = commands.find(([, verb]) => verb === 'deploy');
  if (manifest === undefined || deploy === undefined)
    throw new Error(`docs/guides/frameworks.md has no section "${heading}" with a manifest and a deploy command`);
  return {
    files,
    ...z
      .object({ name: z.string(), port: z.number(), packages: z.array(z.string()).default([]) })
      .parse(parse(manifest.text)),
    build: lines.filter((line) => !isOurs(line)).join('\n'),
    setUp: commands
      .filter((command) => command !== deploy)
      .map((command) => (command[1] === 'secrets' ? [...command, '--yes'] : command)),
    deploy,
  };
}

export function writeFiles(project: Project, { files }: Pick<Recipe, 'files'>): void {
  for (const { path, text, isAppended } of files) project.write(path, isAppended ? project.read(path) + text : text);
}
