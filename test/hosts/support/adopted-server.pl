# A small HTTP server for every kind of unit. Its argument is simple, forking, notify or socket. It answers with the
# file VERSION, which it reads for each request, and saves the file that /upload/NAME names.
use strict;
use IO::Socket::INET;
use IO::Socket::UNIX;

my $kind = shift;
$SIG{PIPE} = 'IGNORE';
sub version { open(my $file, '<', 'VERSION') or return "no VERSION: $!"; scalar <$file> }
sub save { open(my $file, '>', $_[0]) or die "$_[0]: $!"; print $file $_[1] }

print STDERR 'starting ', version(), "\n";
if (version() eq 'crash') { select(undef, undef, undef, 0.2); exit 1 }
my $server = $kind eq 'socket'
  ? IO::Socket::INET->new_from_fd(3, 'r')
  : IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 16, ReuseAddr => 1) or die "listen: $!";
open(my $log, '>>', 'log/server.log') or die "log: $!";
if ($kind eq 'forking' and my $pid = fork) { save('var/server.pid', $pid); exit }
IO::Socket::UNIX->new(Type => SOCK_DGRAM, Peer => $ENV{NOTIFY_SOCKET})->send('READY=1') if $kind eq 'notify';

while (my $client = $server->accept) {
  my $request = <$client> or next;
  while (<$client>) { last if /^\r?$/ }
  save("uploads/$1", 'uploaded') if $request =~ m{^GET /upload/(\w+)};
  print $client "HTTP/1.0 200 OK\r\n\r\n", $request =~ m{^GET /env/(\w+)} ? $ENV{$1} : version();
}
