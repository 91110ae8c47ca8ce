/** Fills an installed server with services that need almost no processor time, so that figures show our own share. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../test/hosts/support/host.ts';

/** It needs no package, and answers with the file `greeting`. */
const application = `use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
open(my $file, '<', 'greeting') or die $!;
my $greeting = <$file>;
my $server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die $!;
while (my $client = $server->accept) {
  while (<$client>) { last if /^\\r?$/ }
  printf $client "HTTP/1.0 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n%s", length $greeting, $greeting;
}`;

const parallelDeployments = 3;
/** By default the leader watches a release for ten minutes, in which its server is not idle. */
export const briefWatch = ['watch: 1s'];

export interface Server {
  label: string;
  host: Host;
  /** The latest greeting of each service. */
  greetings: Map<string, string>;
}

/** @param deb the name of a file in the host's /packages */
export async function installServer(host: Host, label: string, deb: string): Promise<Server> {
  await host.ok(['apt-get', 'install', '-qq', '-y', `/packages/${deb}`]);
  await host.ok(['claudecluster', 'init', '--advertise', host.address]);
  return { label, host, greetings: new Map() };
}

/**
 * Writes a new release of the service, and returns its directory on the host.
 * @param fields further lines of the manifest
 */
export function writeRelease({ host, greetings }: Server, name: string, fields: string[] = []): string {
  const greeting = `${name} ${Date.now()}`;
  greetings.set(name, greeting);
  const dir = join(host.root, 'root', name);
  const manifest = [`name: ${name}`, 'run: perl server.pl', `domain: ${name}.test`, 'health: /', 'soak: 0s', ...fields];
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), `${manifest.join('\n')}\n`);
  writeFileSync(join(dir, 'server.pl'), application);
  writeFileSync(join(dir, 'greeting'), greeting);
  return `/root/${name}`;
}

/** Deploys a new release of the service. */
export async function deploy(server: Server, name: string, fields: string[] = []): Promise<void> {
  await server.host.ok(['claudecluster', 'deploy', writeRelease(server, name, fields), '--yes']);
}

/** Deploys app1, app2 and so on, until the server has `count` services. */
export async function addServices(server: Server, count: number): Promise<void> {
  const { greetings } = server;
  const deployRest = async (): Promise<void> => {
    while (greetings.size < count) await deploy(server, `app${greetings.size + 1}`, briefWatch);
  };
  await Promise.all(Array.from({ length: parallelDeployments }, deployRest));
}
