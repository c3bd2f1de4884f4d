"""What all jobs share: the Spark session, intermediate results, arguments and errors."""
