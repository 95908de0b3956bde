# A pre-fork web server that responds with its host name. After its response, a worker spins if the
# path was /spin, or holds 16 MiB if it was /grow. Either occupies it for four minutes, and ends it.
#
# Only SIGUSR1 makes the server exit with status 0. It does not finish the requests in flight, so a
# stop without a drain loses them.
use strict;
use warnings;
use IO::Socket::INET;

my $worker_count = 40;
my $held_bytes = 16 << 20;
my $occupied_seconds = 240;

my $listener = IO::Socket::INET->new(LocalPort => 8080, Listen => 511) or die "cannot listen: $!";
$SIG{PIPE} = "IGNORE";
$SIG{USR1} = sub { exit 0 };

for (1 .. $worker_count) {
  my $pid = fork // die "cannot fork: $!";
  serve() if $pid == 0;
}
while (wait > 0) {
  print STDERR "a worker was killed\n" if $? == 9;
}
exit 1;

sub serve {
  while (1) {
    my $client = $listener->accept or next;
    my $request = <$client> // next;
    while (<$client>) { last if /^\r?$/ }
    print $client "HTTP/1.1 200 OK\r\nx-served-by: $ENV{HOSTNAME}\r\n"
      . "connection: close\r\ncontent-length: 0\r\n\r\n";
    close $client;
    spin() if $request =~ m{^GET /spin };
    hold_memory() if $request =~ m{^GET /grow };
  }
}

sub spin {
  alarm $occupied_seconds;
  1 while 1;
}

sub hold_memory {
  alarm $occupied_seconds;
  my $memory = "x";
  $memory x= $held_bytes;
  sleep;
}
