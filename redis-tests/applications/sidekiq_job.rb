# usage: sidekiq_job.rb URL NUMBER. Has Sidekiq double the number, and prints the result.
# The job is scheduled, because Sidekiq takes scheduled jobs with a script.
require "sidekiq/cli"

class Doubler
  include Sidekiq::Worker

  def perform(number)
    puts 2 * number
    Process.kill("TERM", Process.pid)
  end
end

ENV["REDIS_URL"] = ARGV[0]
logger = Sidekiq::Logger.new($stderr)
if Sidekiq::VERSION.to_i >= 7
  Sidekiq.default_configuration.logger = logger
  Sidekiq.default_configuration[:poll_interval_average] = 0.1
else
  Sidekiq.logger = logger
  Sidekiq.options[:poll_interval_average] = 0.1
end
Sidekiq::Client.push("class" => Doubler, "args" => [Integer(ARGV[1])], "at" => Time.now.to_f)
cli = Sidekiq::CLI.instance
cli.parse(["--require", File.expand_path(__FILE__), "--concurrency", "1"])
cli.run(boot_app: false)
