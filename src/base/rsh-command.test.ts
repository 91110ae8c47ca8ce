import { expect, it } from 'vitest';
import { parseRshArguments, rshCommand } from './rsh-command.ts';

const rsyncArgv = ['release', 'rsync', '--server'];
const roundTrip = (service?: string) =>
  parseRshArguments([...rshCommand([], '/c.yaml', 'n1@host:1', service).slice(1), ...rsyncArgv]);

it.each([undefined, 'shop'])('rsh separates the service %s from the arguments of rsync', (service) => {
  expect(roundTrip(service)).toEqual({ configFile: '/c.yaml', nodeId: 'n1', address: 'host:1', service, rsyncArgv });
});

it.each(['', '../x', 'claudecluster'])('rsh refuses the service %j', (service) => {
  expect(() => roundTrip(service)).toThrow(/invalid service name/);
});
