# usage: sidekiq_queue.rb URL. Has Sidekiq double each number of the input, and prints the results in ascending order.
# A job that runs twice shows as a wrong result.
require "sidekiq/cli"

class Doubler
  include Sidekiq::Worker
  RESULTS = Thread::Queue.new

  def perform(number)
    RESULTS << 2 * number
  end
end

def serve_input
  $stdin.each_line do |line|
    jobs = line.split.map { |word| Doubler.perform_async(Integer(word)) }
    puts jobs.map { Doubler::RESULTS.pop }.sort.join(" ")
    $stdout.flush
  end
  exit!(Doubler::RESULTS.empty?)
end

ENV["REDIS_URL"] = ARGV[0]
Thread.abort_on_exception = true
(Sidekiq::VERSION.to_i >= 7 ? Sidekiq.default_configuration : Sidekiq).logger = Sidekiq::Logger.new($stderr, level: :warn)
Redis.silence_deprecations = true if defined?(Redis)
Sidekiq.configure_server { |config| config.on(:startup) { Thread.new { serve_input } } }
cli = Sidekiq::CLI.instance
cli.parse(["--require", File.expand_path(__FILE__), "--concurrency", "5"])
cli.run(boot_app: false)
