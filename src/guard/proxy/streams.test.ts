import { expect, it } from 'vitest';
import { streamsOf } from './streams.ts';

const head = '0x7f32: proto=tcpv4 src=127.0.0.1:1 fe=public be=shop.web srv=app ts=00 epoch=0x2 age=40s calls=1';
const of26 = (flags: string, read: string, write = ''): string =>
  `${head} rq[f=${flags}h,i=0,an=8000h,rx=,wx=${write},ax=] rp[f=80400000h,i=0,an=1400000h,rx=${read},wx=,ax=] scf=[8,0h,fd=11] scb=[8,11h,fd=12] exp=0s`;
const of30 = (read: string, write = ''): string =>
  `${head} rq[f=848000h,i=0,an=8000h,ax=] rp[f=80000000h,i=0,an=1400000h,ax=] scf=[8,0h,fd=12,rex=4m20s,wex=] scb=[8,1411h,fd=13,rex=${read},wex=${write}] exp=0s`;

it.each([
  ['a request of less than 2 s is not silent', [of26('48c48080', '4m58s'), of30('4m58s'), of30('5m')], [], 0],
  ['a request of 2 s is silent', [of26('48c48080', '4m57s'), of30('4m57s')], ['7f32/0x2'], 0],
  ['an upload that waits for its client is not silent', [of26('840282', '4m20s'), of30('')], [], 0],
  [
    'an upload that the application does not read is overdue',
    [of26('840282', '', '4m49s'), of30('', '9s')],
    ['7f32/0x2'],
    1,
  ],
])('in the streams of HAProxy 2.6 and 3.0, %s', (_, lines, silent, overdue) => {
  for (const line of lines) {
    const others = [line.replace('shop.web', 'shop.web.1'), line.replace('an=1400000h', 'an=4000000h')];
    const open = ['7f32/0x2', '7f32/0x2'];
    expect(streamsOf([line, ...others].join('\n'), 'shop.web')).toEqual({ waiting: 1, silent, overdue, open });
  }
});

it.each([
  ['1h', 0, 0],
  ['59m58s', 0, 0],
  ['59m57s', 1, 0],
  ['4m59s', 1, 1],
])(
  'with a timeout of an hour and a remainder of %s, %i requests are silent and %i overdue',
  (left, silent, overdue) => {
    for (const line of [of26('48c48080', left), of30(left)])
      expect(streamsOf(line, 'shop.web', 3_600_000)).toMatchObject({ silent: { length: silent }, overdue });
  },
);
