/** Compares the Go or Ruby that a project asks for with the hosts' own, which is the one that a build has. */
import { ClusterError } from '../../errors.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { readProjectFile } from '../manifest/project.ts';
import { describeHosts, type Host } from '../pack/target-nodes.ts';
import { findPin } from '../pack/toolchain-pins.ts';

interface Requirement {
  /** With its file. */
  wanted: string;
  /** Each of these takes the version of a host. */
  isMet(version: string): boolean;
  isFatal(version: string): boolean;
  next(version: string): string;
}

/** A missing part counts as 0. */
function compare(one: string, two: string): number {
  const part = (version: string, at: number): number => Number(version.split('.')[at] ?? 0);
  return [0, 1, 2].map((at) => part(one, at) - part(two, at)).find(Boolean) ?? 0;
}

const minorOf = (version: string): string => version.split('.', 2).join('.');

/** These versions ask the module proxy for `go1.24` instead of `go1.24.0`. Ubuntu 24.04 has 1.22.2. */
const needsPatchNumber = (version: string): boolean => /^1\.(21\.(\d|10)|22\.[0-3])$/.test(version);

function goRequirements(dir: string, settings: string): Requirement[] {
  const goMod = readProjectFile(dir, 'go.mod');
  const [, least, patch] = /^go\s+(\d+\.\d+(\.\d+)?)/m.exec(goMod) ?? [];
  if (least === undefined) return [];
  // Since 1.21, Go fetches a newer compiler. Older ones try to compile, unless they cannot parse the line.
  const isRecent = (version: string): boolean => compare(version, '1.21') >= 0;
  const mayFetch = !/\b(GOTOOLCHAIN=local|GOPROXY=off)(\s|$)/.test(settings);
  const instead = (version: string): string =>
    isRecent(version) && mayFetch
      ? 'let the host reach a module proxy, from which Go fetches that version'
      : 'use hosts with a newer Go';
  const pin = findPin(dir, 'go');
  const namesCompiler = patch !== undefined || /^toolchain\s+go/m.test(goMod) || /\bGOTOOLCHAIN=go/.test(settings);
  return [
    {
      wanted: `Go ${least} (go.mod)`,
      isMet: (version) => compare(version, least) >= 0 || !mayFetch || namesCompiler || !needsPatchNumber(version),
      // The host's build.env may name a compiler.
      isFatal: () => false,
      next: () => `write \`go ${least}.0\` in go.mod, because that Go fetches only versions with a patch number`,
    },
    {
      wanted: `Go ${least} (go.mod)`,
      isMet: (version) => compare(version, least) >= 0,
      isFatal: (version) => (isRecent(version) ? !mayFetch : patch !== undefined),
      next: (version) =>
        `run \`go get go@${isRecent(version) ? version : minorOf(version)} toolchain@none\`, or ${instead(version)}`,
    },
    {
      wanted: `Go ${pin?.version} (${pin?.file})`,
      isMet: (version) => pin === undefined || compare(minorOf(version), minorOf(pin.version)) >= 0,
      isFatal: () => false,
      next: (version) => (pin?.file === 'go.mod' ? instead(version) : 'use hosts with a newer Go'),
    },
  ];
}

/** One clause in the syntax of RubyGems. */
function meets(version: string, clause: string): boolean {
  const [, operator = '=', number = ''] = /^([<>=!~]+)?\s*(.*)/.exec(clause) ?? [];
  const order = compare(version, number);
  if (operator === '~>') return order >= 0 && version.startsWith(`${number.replace(/\.\d+$/, '')}.`);
  if (operator === '!=') return order !== 0;
  return operator.includes(order === 0 ? '=' : order < 0 ? '<' : '>');
}

function rubyRequirements(dir: string): Requirement[] {
  const pinnedIn = (file: string): string[] =>
    /^(?:ruby[- ])?(\d+\.\d+(?:\.\d+)?)/m.exec(readProjectFile(dir, file))?.slice(1) ?? [];
  const line = /^ruby[ (]([^#\n]{1,200})/m.exec(readProjectFile(dir, 'Gemfile'))?.[1] ?? '';
  const file = /\.ruby-version|\.tool-versions/.exec(line)?.[0];
  const written = line.replace(/\b(engine|patchlevel).*/, '').match(/(?<=["'])[<>=!~]* *\d+(\.\d+)*(?=["'])/g);
  const clauses = file ? pinnedIn(file) : (written ?? []);
  const preferred = findPin(dir, 'ruby');
  const isRails8 = /^ {4}railties \(8\./m.test(readProjectFile(dir, 'Gemfile.lock'));
  const otherHosts = "use hosts with the project's Ruby";
  return [
    {
      wanted: 'Ruby 3.2 (Rails 8 in Gemfile.lock)',
      isMet: (version) => !isRails8 || meets(version, '>= 3.2'),
      isFatal: () => true,
      next: () => 'use hosts with Debian 13',
    },
    {
      wanted: `Ruby ${clauses.join(', ')} (Gemfile)`,
      isMet: (version) => clauses.every((clause) => meets(version, clause)),
      isFatal: () => !/\b(ENV|if|unless)\b/.test(line),
      next: (version) =>
        `write \`ruby ">= ${minorOf(version)}"\` in the Gemfile and run \`bundle lock\`, or ${otherHosts}`,
    },
    {
      wanted: `Ruby ${preferred?.version} (${preferred?.file})`,
      isMet: (version) => preferred === undefined || `${version}.`.startsWith(`${minorOf(preferred.version)}.`),
      isFatal: () => false,
      next: (version) => `lock the gems with Ruby ${minorOf(version)}, or ${otherHosts}`,
    },
  ];
}

const toolchains = [
  { name: 'Go', key: 'go', command: /(^|\s)go (build|install|mod)\b/, debian: /^golang(-go)?$/, read: goRequirements },
  { name: 'Ruby', key: 'ruby', command: /(^|\s)(bin\/)?bundle\b/, debian: /^(ruby|bundler)\b/, read: rubyRequirements },
] as const;

/**
 * Returns notes. Throws ClusterError 'release-invalid' if the build is certain to fail. Without Debian's toolchain in
 * `packages`, a host's build.env may provide another, so that gets only a note.
 */
export function checkToolchains(
  dir: string,
  script: string,
  { env, packages = [] }: Pick<Manifest, 'env' | 'packages'>,
  hosts: Host[],
): string[] {
  const settings = [script.replace(/^\s*#.*/gm, ''), ...Object.entries(env).map((pair) => pair.join('='))].join('\n');
  if (/\bPATH=/.test(settings)) return [];
  return toolchains.flatMap(({ name, key, command, debian, read }) => {
    const isDebians = packages.some((one) => debian.test(one));
    const versionOf = (host: Host): string => host[key] ?? '';
    for (const { wanted, isMet, isFatal, next } of isDebians || command.test(settings) ? read(dir, settings) : []) {
      const unfit = hosts.filter((host) => versionOf(host) !== '' && !isMet(versionOf(host)));
      const [oldest] = unfit.map(versionOf).sort(compare);
      if (oldest === undefined) continue;
      const seen = describeHosts(unfit, (host) => `${name} ${versionOf(host)}`);
      if (!isDebians || !command.test(settings) || !isFatal(oldest))
        return `The project asks for ${wanted}, but a build gets ${seen}. If it fails, ${next(oldest)}.`;
      throw new ClusterError('release-invalid', `the project does not allow the hosts' ${name}`, {
        seen,
        wanted,
        next: next(oldest),
      });
    }
    return [];
  });
}
