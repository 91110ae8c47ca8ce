import { expect, it } from 'vitest';
import { sshDestination } from './ssh.ts';

it.each([
  ['my-server', ['--', 'my-server']],
  ['root@203.0.113.7', ['--', 'root@203.0.113.7']],
  ['ann@corp.example@web_1.example:2222', ['-p', '2222', '--', 'ann@corp.example@web_1.example']],
  ['ssh://admin@host:22', ['-p', '22', '--', 'admin@host']],
  ['root@[fd00::1]:2222', ['-p', '2222', '--', 'root@fd00::1']],
  ['root@fd00::1', ['--', 'root@fd00::1']],
])('ssh gets the destination %s as %j', (given, argv) => expect(sshDestination(given)).toEqual(argv));

it.each(['', '-oProxyCommand=id', 'root@-x', 'a b', 'root@', 'host:0', 'host:70000', 'host;id', '$(id)@host', 'a\nb'])(
  'the ssh destination %j is refused',
  (given) => expect(() => sshDestination(given)).toThrow('is not a destination for ssh'),
);
