# usage: sidekiq_load.rb URL SECONDS. Keeps 100 jobs in a queue for 20 threads: each job enqueues the next.
# Prints the jobs per second.
require "sidekiq/cli"

class Relay
  include Sidekiq::Worker
  SECONDS = Float(ARGV[1])
  LOCK = Mutex.new
  TIMES = []

  def perform
    Relay.perform_async
    LOCK.synchronize do
      TIMES << Process.clock_gettime(Process::CLOCK_MONOTONIC)
      next if TIMES.last - TIMES.first < SECONDS

      puts TIMES.size / (TIMES.last - TIMES.first)
      $stdout.flush
      exit!(0)
    end
  end
end

ENV["REDIS_URL"] = ARGV[0]
(Sidekiq::VERSION.to_i >= 7 ? Sidekiq.default_configuration : Sidekiq).logger = Sidekiq::Logger.new($stderr, level: :warn)
Redis.silence_deprecations = true if defined?(Redis)
Sidekiq.configure_server { |config| config.on(:startup) { 100.times { Relay.perform_async } } }
cli = Sidekiq::CLI.instance
cli.parse(["--require", File.expand_path(__FILE__), "--concurrency", "20"])
cli.run(boot_app: false)
