/** Reads the versions that a project pins for version managers such as asdf, mise and rustup. Hosts use none of those. */
import { visible } from '../manifest/field-types.ts';
import { readProjectFile } from '../manifest/project.ts';

export interface Pin {
  version: string;
  file: string;
}

type Place = [file: string, version: RegExp];

const alone = /^(?:[a-z]+[-@ ]?)?(\d+(?:\.\d+)*)/m;
const rustChannel = /^(?:channel\s*=\s*["'])?(\d[\d.]*|stable|beta|nightly[\d-]*)/m;

/** By a tool's name in mise: its other names, and the files that are only for it. */
const tools = {
  go: { aliases: ['golang'], places: [['go.mod', /^toolchain\s+go([\d.]+)/m]] },
  ruby: {},
  python: {
    places: [
      ['runtime.txt', alone],
      ['Pipfile', /^python_(?:full_)?version\s*=\s*["']([\d.]+)/m],
    ],
  },
  node: { aliases: ['nodejs'], places: [['package.json', /"volta":\s*\{[^}]*"node":\s*"([\d.]+)/]] },
  hugo: { aliases: ['hugo-extended', 'gohugo'], places: [['netlify.toml', /\bHUGO_VERSION\s*=\s*["']([\d.]+)/]] },
  java: { places: [['.sdkmanrc', /^java=([\d.]+)/m]] },
  rust: {
    places: [
      ['rust-toolchain.toml', rustChannel],
      ['rust-toolchain', rustChannel],
    ],
  },
  dotnet: { places: [['global.json', /"sdk":\s*\{[^}]*"version":\s*"([\d.]+)/]] },
  deno: { places: [['.dvmrc', alone]] },
  elixir: {},
  php: {},
  zig: {},
} satisfies Record<string, { aliases?: string[]; places?: Place[] }>;

type Tool = keyof typeof tools;

export function findPin(dir: string, tool: Tool): Pin | undefined {
  const { aliases = [], places = [] }: { aliases?: string[]; places?: Place[] } = tools[tool];
  const line = new RegExp(
    String.raw`^(?:${[tool, ...aliases].join('|')})[ \t=]+(?:\{ *version *= *)?[["']*(?:[a-z]+[-_])?(\d+(?:\.\d+)*)`,
    'm',
  );
  const shared = ['.tool-versions', 'mise.toml', '.mise.toml'].map((file): Place => [file, line]);
  const all: Place[] = [[`.${tool}-version`, alone], ...places, ...shared];
  return all.flatMap(([file, pattern]) => {
    const version = pattern.exec(readProjectFile(dir, file))?.[1];
    return version === undefined ? [] : { version: visible(version), file };
  })[0];
}

/** Hosts report their Go, Ruby and Python, and a build fetches its Node.js, so packing compares those. */
const unreported: Tool[] = ['hugo', 'java', 'rust', 'dotnet', 'deno', 'elixir', 'php', 'zig'];

export const notesOnPins = (dir: string): string[] =>
  unreported.flatMap((tool) => {
    const pin = findPin(dir, tool);
    if (pin === undefined) return [];
    return `The project pins ${tool} ${pin.version} (${pin.file}), which hosts do not install: they have only their distribution's \`packages\`. If it needs that version, build it on your machine or deploy an image.`;
  });
