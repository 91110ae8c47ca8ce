/** A project on a host, deployed with the manifest that `deploy` proposes. */
import { fetchFrom, localSite } from '../../hosts/support/domains.ts';
import type { Host } from '../../hosts/support/host.ts';
import { type Project, projectOn, typeIn } from './project.ts';

export interface ProposedProject extends Project {
  /** Runs claudecluster with these arguments. */
  cli(line: string, exitCode?: number): Promise<string>;
  /** Saves the proposal, with the fields that it offers as comments. */
  acceptProposal(): Promise<void>;
  /** Requests a page over HTTPS with curl. */
  visit(path: string, ...flags: string[]): Promise<string>;
}

export async function proposedProject(host: Host, name: string): Promise<ProposedProject> {
  const project = projectOn(host, `/root/${name}`);
  await host.ok(['mkdir', project.dirOnHost]);
  const cli = (line: string, exitCode?: number): Promise<string> =>
    typeIn(host, project, ['claudecluster', ...line.split(' ')], exitCode);
  return {
    ...project,
    cli,
    async acceptProposal() {
      // No plan has this hash. The proposal comes first, and is not saved without --yes.
      const [first = ''] = (await cli(`deploy --domain ${name}.test --json --plan 0000000000`, 3)).split('\n');
      project.write('claudecluster.yaml', JSON.parse(first).proposal.text.replace(/^# (?!health)(?= *\w+:)/gm, ''));
    },
    visit: async (path, ...flags) => fetchFrom(host, await localSite(host, `${name}.test`), path, ...flags),
  };
}
