/** Says why the databases of a service still accept their old passwords, and what ends that. */
export function oldPasswordsText(service: string, nodeId: string, holders: string[]): string {
  const accepted = `the databases of ${service} still accept their old passwords`;
  if (holders.includes('processes'))
    return `${accepted}, because processes on ${nodeId} have them; unless a restart is under way, run \`claudecluster restart ${service}\``;
  if (holders.length === 0) return `${accepted}; ${nodeId} is withdrawing them, and logs any failure`;
  const holder = holders.includes('commands') ? 'a schedule or a `run` command' : 'a snapshot';
  return `${accepted}, because ${holder} began with them; ${nodeId} withdraws them when it ends`;
}
